//! Runs the commands that the manual shows, and compares what they print.

use testing::{readme, wait};

use crate::support::adapter::Adapter;
use crate::support::jvm::{Jdk, Launch};

/// The examples that need a running JVM.
fn jmx_examples() -> Vec<readme::Example> {
    readme::examples_beside("metrics-adapter", "hostPort: 127.0.0.1:9010")
}

/// Commands that need Docker are left to `tests/e2e/tests/containers/images.rs`. For the other ones, this
/// test starts the adapter that the walkthrough starts. Its ports are free ones, which
/// replace the documented ports in the commands.
#[test]
fn commands_of_the_manual_print_what_it_shows() {
    let program = env!("CARGO_BIN_EXE_metrics-adapter");
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("started.yml");
    std::fs::write(&file, "inputs: [{type: statsd, udp: \"127.0.0.1:0\"}]\n").unwrap();
    let adapter = Adapter::own(&file);
    let statsd_port = adapter.listener("statsd-udp").port();

    let with_jvm = jmx_examples();
    for mut example in readme::sessions(program).concat() {
        if with_jvm.contains(&example) {
            continue;
        }
        example.replace(&[
            ("localhost:9102", adapter.page.to_string()),
            ("127.0.0.1/8125", format!("127.0.0.1/{statsd_port}")),
            ("127.0.0.1:9632", adapter.admin.to_string()),
        ]);

        // The adapter may need a moment to read what an earlier command has sent.
        let mut result = Ok(());
        let succeeded = wait::came(|| {
            result = example.run(program, dir.path());
            result.is_ok()
        });
        assert!(succeeded, "{}", result.unwrap_err());
    }
}

#[test]
fn jmx_rules_of_the_manual_give_the_samples_that_it_shows() {
    let Some(jdk) = Jdk::any() else {
        return;
    };
    let jvm = Launch::new(&jdk).agent().start();
    let program = env!("CARGO_BIN_EXE_metrics-adapter");
    let dir = tempfile::tempdir().unwrap();

    for mut example in jmx_examples() {
        example.replace(&[("127.0.0.1:9010", format!("127.0.0.1:{}", jvm.port()))]);
        example
            .run(program, dir.path())
            .unwrap_or_else(|error| panic!("{error}"));
    }
}
