//! Runs Celery, RQ, python-redis-lock, Django's cache and redis-py's `transaction()` through the proxy.

use std::fs;
use std::path::Path;
use std::process::Command;

use testing::python::{REDIS_APPLICATIONS, checked, programs};
use testing::redis::{GROUP, Redis};

use crate::sentinel::LoneSentinel;
use crate::support::{Authority, Cluster, Proxy, free_port};

/// A command for a script in `testdata`. `None` if its packages cannot be installed.
pub(crate) fn python(script: &str) -> Option<Command> {
    let programs = programs(REDIS_APPLICATIONS)?;
    let testdata = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/testdata");
    let mut python = Command::new(programs.join("python"));
    python
        .arg(testdata.join(script))
        // Compiled modules let the workers start faster, but must stay out of the source tree.
        .env_remove("PYTHONDONTWRITEBYTECODE")
        .env("PYTHONPYCACHEPREFIX", programs.with_file_name("compiled"));
    Some(python)
}

/// Runs these functions of `applications.py` with the pool on `port`.
fn run(proxy: &Proxy, port: u16, hash_tag: &str, uses: &[&str]) {
    let Some(mut python) = python("applications.py") else {
        return;
    };
    python
        .args(uses)
        .env("REDIS_URL", format!("redis://127.0.0.1:{port}"))
        .env("HASH_TAG", hash_tag);

    let output = checked(&mut python).unwrap_or_else(|error| panic!("{error}\n{}", proxy.log()));
    let printed = String::from_utf8_lossy(&output.stdout);
    for name in uses {
        assert!(printed.contains(&format!("{name} works")), "{printed}");
    }
}

#[test]
fn all_work_at_their_defaults_with_sentinel_tls_and_a_login() {
    let authority = Authority::new();
    let certificate = authority.sign("127.0.0.1");
    let primary_port = free_port().to_string();
    let options = ["--tls-port", &primary_port, "--requirepass", "secret"];
    let _primary = Redis::start(&[&options[..], &authority.redis_options(&certificate)].concat());

    let sentinel_port = free_port();
    let lines = format!(
        "tls-port {sentinel_port}\ntls-cert-file {}\ntls-key-file {}\ntls-ca-cert-file {}\n\
         tls-replication yes\nsentinel auth-pass {GROUP} secret\n",
        certificate.cert, certificate.key, authority.ca
    );
    let _sentinel = LoneSentinel::start(GROUP, &format!("127.0.0.1 {primary_port}"), 0, &lines);

    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password");
    fs::write(&password, "secret\n").unwrap();
    let port = free_port();
    let config = format!(
        "db:\n  listen: 127.0.0.1:{port}\n  redis: true\n  sentinel: {GROUP}\n  \
         servers: [127.0.0.1:{sentinel_port}]\n  tls: {}\n  server_password_file: {}\n  \
         keyspace_commands: true\n",
        authority.pool_value(),
        password.display()
    );
    let proxy = Proxy::start(&config, &[]);

    let uses = ["django", "transaction", "lock", "rq", "celery"];
    run(&proxy, port, "", &uses);
}

/// RQ is left out: it watches keys and changes others in one transaction, and cannot give them a hash tag.
#[test]
fn all_but_rq_work_with_a_cluster_and_a_hash_tag() {
    let cluster = Cluster::start(Redis::start, 3, 0, None, &[]);
    let port = free_port();
    let keys = "  split_transactions: true\n  keyspace_commands: true\n";
    let proxy = Proxy::start(&cluster.pool(port, keys), &[]);

    let uses = ["django", "transaction", "lock", "celery"];
    run(&proxy, port, "{shop}", &uses);
}
