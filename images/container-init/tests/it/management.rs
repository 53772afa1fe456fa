//! The tests that all images must pass, with five real programs under container-init.

use std::fs;
use std::path::Path;

use testing::conformance::{CANARY, Setup, Subject};
use testing::free_port;

use crate::wrapped::{self, BINARY, PYTHON_SERVICE};

/// The threads of `--logs tee`.
const TEE_THREADS: &[(&str, &str)] = &[
    (
        "stdout",
        "it waits for the reader of the container's output, as the program itself would",
    ),
    (
        "stderr",
        "it waits for the reader of the container's output, as the program itself would",
    ),
    ("output-lines", "only lines of `ctl logs` are lost"),
];

/// Makes a module with the shared tests. They are skipped if `$tool` is not installed.
macro_rules! conformance_of {
    ($module:ident, $tool:literal, $setup:ident) => {
        mod $module {
            testing::conformance!(match super::subject($tool, super::$setup) {
                Some(subject) => subject,
                None => return,
            });
        }
    };
}

conformance_of!(redis, "redis-server", redis_setup);
conformance_of!(nginx, "nginx", nginx_setup);
conformance_of!(python, "python3", python_setup);
conformance_of!(shell, "sh", shell_setup);
conformance_of!(jvm, "javac", jvm_setup);

fn subject(tool: &str, setup: fn(&Path, &str) -> Setup) -> Option<Subject> {
    wrapped::is_installed(tool).then(|| Subject {
        program: BINARY.into(),
        setup,
        resting: TEE_THREADS,
        misnamed: &[],
    })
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

fn redis_setup(folder: &Path, _: &str) -> Setup {
    let port = free_port();
    let secret = secret();
    // Redis logs to a file, because it would hang in the tests that do not read the output.
    let args = format!(
        "-- redis-server --bind 127.0.0.1 --port {port} --dir {} --logfile redis.log --requirepass {secret}",
        folder.display()
    );
    setup(
        &args,
        &[(
            "READY",
            format!("exec:redis-cli -p {port} -a {secret} ping"),
        )],
    )
}

fn nginx_setup(folder: &Path, _: &str) -> Setup {
    let port = free_port();
    let config = format!(
        "daemon off; pid nginx.pid; events {{ worker_connections 16; }}
         http {{
             access_log off;
             client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
             server {{ listen 127.0.0.1:{port}; return 204; }}
         }}"
    );
    fs::write(folder.join("nginx.conf"), config).unwrap();
    // If nginx gets a signal in the middle of its start, it acts on that signal only when the next one arrives.
    let args = format!(
        "--stop TERM:500ms,TERM --ready http://127.0.0.1:{port}/ --drain http://user:{}@127.0.0.1:{port}/drain \
         -- nginx -p {} -e error.log -c nginx.conf",
        secret().replace('/', "%2F"),
        folder.display()
    );
    setup(&args, &[])
}

fn python_setup(folder: &Path, _: &str) -> Setup {
    let port = free_port();
    let script = folder.join("service.py");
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

fn shell_setup(folder: &Path, _: &str) -> Setup {
    let folder = folder.display();
    // `read` waits for ever, because the tests keep the standard input open.
    let script = format!("echo started; echo $$ > {folder}/pid; read line\n");
    fs::write(format!("{folder}/program.sh"), script).unwrap();
    fs::write(format!("{folder}/data"), "some state\n").unwrap();
    let variables = [
        (
            "READY",
            format!("exec:read pid < {folder}/pid && kill -0 $pid"),
        ),
        ("SAVE", format!("exec:cat {folder}/data")),
        ("RESTORE", format!("exec:cat > {folder}/restored")),
    ];
    // A shell may miss a SIGINT that arrives during its start.
    let args = format!(
        "--stop TERM --logs tee -- sh {folder}/program.sh --password {}",
        secret()
    );
    setup(&args, &variables)
}

fn jvm_setup(_: &Path, _: &str) -> Setup {
    let port = free_port();
    let program = wrapped::java_service(port).join(" ");
    let args = format!(
        "--ready tcp://127.0.0.1:{port} --dump-signal QUIT -- {program} -Ddb.password={}",
        secret()
    );
    setup(&args, &[])
}
