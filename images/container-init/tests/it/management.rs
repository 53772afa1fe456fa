//! The tests that all images must pass, with a shell under container-init. The tests about signals, stops and secrets
//! also run with four real servers.

use std::fs;
use std::path::Path;

use testing::conformance::{CANARY, Setup, Subject};
use testing::free_port;

use crate::wrapped::{self, BINARY, PYTHON_SERVICE};

/// The threads of `--logs tee`, and those that keep room for hooks.
const RESTING_THREADS: &[(&str, &str)] = &[
    (
        "stdout",
        "it waits for the reader of the container's output, as the program itself would",
    ),
    (
        "stderr",
        "it waits for the reader of the container's output, as the program itself would",
    ),
    ("output-lines", "only lines of `ctl logs` are lost"),
    ("spare", "it only counts towards the limit of processes"),
];

/// Makes a module with the shared tests whose result depends on the program, and with further `$case`s. They are
/// skipped if `$tool` is not installed.
macro_rules! conformance_of {
    ($module:ident, $tool:literal, $setup:ident $(, $case:ident)*) => {
        mod $module {
            testing::conformance!(
                {
                    testing::needs::program($tool);
                    super::subject(super::$setup)
                };
                forced_shutdown
                pause_that_ends_by_itself
                preemption_shortens_the_grace
                secrets_in_force_are_not_shown
                signal_at_any_stage_of_the_start
                signal_to_pid_1
                state_that_is_saved_and_restored
                $($case)*
            );
        }
    };
}

mod shell {
    testing::conformance!(super::subject(super::shell_setup));
}

conformance_of!(redis, "redis-server", redis_setup);
conformance_of!(nginx, "nginx", nginx_setup, drains_in_a_row);
conformance_of!(
    python,
    "python3",
    python_setup,
    metrics_as_prometheus_wants_them
);
conformance_of!(jvm, "javac", jvm_setup);

fn subject(setup: fn(&Path, &str) -> Setup) -> Subject {
    Subject {
        program: BINARY.into(),
        setup,
        resting: RESTING_THREADS,
        misnamed: &[],
    }
}

/// Adds what all five programs share. Flags whose values have spaces are given as `variables`.
fn setup(args: &str, variables: &[(&str, String)]) -> Setup {
    let variable =
        |(name, value): &(&str, String)| (format!("CONTAINER_INIT_{name}"), value.clone());
    Setup {
        args: format!("--exit-map 143=0,130=0 --check-every 500ms {args}"),
        env: variables.iter().map(variable).collect(),
        ports: Vec::new(),
    }
}

/// The secret as one word, because the arguments are split at spaces.
fn secret() -> String {
    CANARY.replace(' ', "-")
}

fn redis_setup(dir: &Path, _: &str) -> Setup {
    let port = free_port();
    let secret = secret();
    // Redis logs to a file, because it would hang in the tests that do not read the output.
    let args = format!(
        "-- redis-server --bind 127.0.0.1 --port {port} --dir {} --logfile redis.log --requirepass {secret}",
        dir.display()
    );
    setup(
        &args,
        &[(
            "READY",
            format!("exec:redis-cli -p {port} -a {secret} ping"),
        )],
    )
}

fn nginx_setup(dir: &Path, _: &str) -> Setup {
    let port = free_port();
    let config = format!(
        "daemon off; pid nginx.pid; events {{ worker_connections 16; }}
         http {{
             access_log off;
             client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
             server {{ listen 127.0.0.1:{port}; return 204; }}
         }}"
    );
    fs::write(dir.join("nginx.conf"), config).unwrap();
    // If nginx gets a signal in the middle of its start, it acts on that signal only when the next one arrives.
    let args = format!(
        "--stop TERM:500ms,TERM --ready http://127.0.0.1:{port}/ --drain http://user:{}@127.0.0.1:{port}/drain \
         -- nginx -p {} -e error.log -c nginx.conf",
        secret().replace('/', "%2F"),
        dir.display()
    );
    setup(&args, &[])
}

fn python_setup(dir: &Path, _: &str) -> Setup {
    let port = free_port();
    let script = dir.join("service.py");
    fs::copy(PYTHON_SERVICE, &script).unwrap();
    // After a SIGINT in the middle of its start, Python ends with code 1.
    let args = format!(
        "--stop TERM --ready http://127.0.0.1:{port}/ --metrics-from http://127.0.0.1:{port}/metrics \
         -- python3 -S {} {port} --token={}",
        script.display(),
        secret()
    );
    setup(&args, &[])
}

fn shell_setup(dir: &Path, _: &str) -> Setup {
    let dir = dir.display();
    // `read` waits for ever, because the tests keep the standard input open.
    let script = format!("echo started; echo $$ > {dir}/pid; read line\n");
    fs::write(format!("{dir}/program.sh"), script).unwrap();
    fs::write(format!("{dir}/data"), "some state\n").unwrap();
    let variables = [
        (
            "READY",
            format!("exec:read pid < {dir}/pid && kill -0 $pid"),
        ),
        ("SAVE", format!("exec:cat {dir}/data")),
        ("RESTORE", format!("exec:cat > {dir}/restored")),
    ];
    // A shell may miss a SIGINT that arrives during its start.
    let args = format!(
        "--stop TERM --logs tee -- sh {dir}/program.sh --password {}",
        secret()
    );
    setup(&args, &variables)
}

fn jvm_setup(_: &Path, _: &str) -> Setup {
    let port = free_port();
    let program = wrapped::java_service(port).join(" ");
    // A JVM that gets a stop signal in the last phase of its own start fails with "Bad level" and exit code 1.
    let args = format!(
        "--exit-map 1=0 --ready tcp://127.0.0.1:{port} --dump-signal QUIT -- {program} -Ddb.password={}",
        secret()
    );
    setup(&args, &[])
}
