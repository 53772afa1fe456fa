//! Runs real servers with the settings of the how-to guide.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use tempfile::tempdir;
use testing::python::{self, checked};
use testing::server::Server;
use testing::{Child, Signal, child, free_address, free_port, http, readme, wait};

use crate::wrapped::{BINARY, Wrapped};

const GUNICORN: &str = "gunicorn==27.0.1";
const APPLICATION: &str = "
import os, time
def application(environment, respond):
    open('requested', 'w').close()
    while not os.path.exists('released'):
        time.sleep(0.02)
    respond('200 OK', [('Content-Length', '4')])
    return [b'done']
";

/// Writes the guide's settings for a server to `init.yml`.
fn configure(dir: &Path, server: &str, from: &str, to: &str) {
    let guide = readme::read("docs/container-init/checks.md");
    let (_, rest) = guide.split_once(&format!("```yaml\n# {server}\n")).unwrap();
    let (settings, _) = rest.split_once("```").unwrap();
    fs::write(dir.join("init.yml"), settings.replace(from, to)).unwrap();
}

/// Stops a server during a request, which is released only after the server has logged `stopping`.
fn assert_request_survives(
    mut init: Wrapped,
    dir: &Path,
    address: SocketAddr,
    signal: Signal,
    stopping: &str,
) {
    let client = std::thread::spawn(move || http::get(address, "/").unwrap().text());
    wait::until("the request has arrived", || dir.join("requested").exists());
    init.child.signal(signal);
    wait::until("the server stops", || {
        init.child.log().iter().any(|line| line.contains(stopping))
    });

    fs::write(dir.join("released"), "").unwrap();
    assert_eq!(client.join().unwrap(), "done");
    assert_eq!(init.child.end().code(), Some(0));
}

#[test]
fn nginx_finishes_its_request_and_gets_its_hook_after_either_stop_signal() {
    testing::needs::program("nginx");
    for signal in [Signal::SIGQUIT, Signal::SIGTERM] {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        let files = dir.to_owned();
        let upstream = Server::start(move |_| {
            fs::write(files.join("requested"), "").unwrap();
            wait::until("the request is released", || {
                files.join("released").exists()
            });
            (200, "done".to_owned())
        });
        let address = free_address();
        let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            .map(|it| format!("{it}_temp_path temp;"))
            .concat();
        let config = format!(
            "daemon off; pid pid; error_log stderr notice; events {{}}
             http {{ access_log off; {paths} server {{ listen {address}; location / {{ proxy_pass http://{}; }} }} }}",
            upstream.address
        );
        fs::write(dir.join("nginx.conf"), config).unwrap();
        configure(dir, "nginx", "127.0.0.1:80", &address.to_string());

        let args = [
            "--config=init.yml",
            "--drain=exec:touch drained",
            "--",
            "/usr/sbin/nginx",
            "-p",
            ".",
            "-c",
            "nginx.conf",
        ];
        assert_request_survives(
            Wrapped::ready(dir, &args),
            dir,
            address,
            signal,
            "gracefully shutting down",
        );
        assert!(dir.join("drained").exists());
    }
}

#[test]
fn gunicorn_finishes_its_request_even_after_ctrl_c() {
    let Some(programs) = python::programs(GUNICORN) else {
        return;
    };
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let address = free_address();
    fs::write(dir.join("shop.py"), APPLICATION).unwrap();
    configure(dir, "gunicorn", "127.0.0.1:8000", &address.to_string());

    let python = programs.join("python");
    let args = [
        "--config=init.yml",
        "--",
        python.to_str().unwrap(),
        "-m",
        "gunicorn",
        "--graceful-timeout=15",
        &format!("--bind={address}"),
        "shop",
    ];
    assert_request_survives(
        Wrapped::ready(dir, &args),
        dir,
        address,
        Signal::SIGINT,
        "Handling signal",
    );
}

#[test]
fn postgresql_stops_despite_a_client_and_keeps_its_data() {
    testing::needs::namespaces(&["--map-user=1000"]);
    let Ok(mut versions) = fs::read_dir("/usr/lib/postgresql") else {
        return testing::skip::because("postgresql is not installed");
    };
    let path = format!(
        "{}/bin:/usr/bin:/bin",
        versions.next().unwrap().unwrap().path().display()
    );
    let port = free_port().to_string();
    let variables = [("PATH", &*path), ("PGHOST", "127.0.0.1"), ("PGPORT", &port)];
    let dir = tempdir().unwrap();
    let dir = dir.path();
    configure(dir, "PostgreSQL", "", "");

    let run_container = |query: &str| {
        let script = "[ -d data ] || initdb -D data -U postgres --no-sync
                      exec postgres -D data -F -k '' -h 127.0.0.1";
        // PostgreSQL refuses to run as root.
        let args = [
            "--config=init.yml",
            "--",
            "unshare",
            "--map-user=1000",
            "sh",
            "-c",
            script,
        ];
        let start = |mut command: Command| {
            command.envs(variables);
            Some(Child::start(command))
        };
        let mut init = Wrapped::start_by(dir, &args, start).unwrap();
        init.until_status("/readyz", 200);
        let rows =
            checked(child::command("psql", &["-U", "postgres", "-Atc", query]).envs(variables))
                .unwrap();

        // After SIGTERM, PostgreSQL would wait for this client.
        let mut client = child::command("psql", &["-U", "postgres"]);
        client.envs(variables);
        let mut client = Child::start(client);
        client.write_line("select 1;");
        wait::until("the client is connected", || !client.log().is_empty());
        assert_eq!(init.stop(), Some(0));
        String::from_utf8(rows.stdout).unwrap()
    };

    run_container("create table fruit as select 'apple' as name");

    assert_eq!(run_container("table fruit"), "apple\n");
}

#[test]
fn a_restore_after_startup_needs_the_check_and_the_hook() {
    for flag in ["--restore=exec:true", "--startup=exec:true"] {
        let output = child::command(BINARY, &["--restore-after-startup", flag, "--", "true"])
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&output.stderr).contains("both --restore and --startup"));
    }
}
