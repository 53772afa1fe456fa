//! Redis servers that need a login, TLS or Sentinel, and those that are unfit for a queue.

use std::net::TcpStream;

use testing::redis::{Cluster, Redis, Sentinel};
use testing::{Child, free_port, wait};

use super::{
    COPY, QUEUE_KEY, assert_whole, readiness, serve_command, stderr, stop, submit, try_to_serve,
};
use crate::harness::{Served, program, summary};

const MANUAL: &str = include_str!("../../../../../docs/workqueue-worker/several-hosts.md");

/// The command of the manual that creates this user, with this password in the place of `PASSWORD`.
fn user_of_manual(user: &str, password: &str) -> Vec<String> {
    let start = format!("ACL SETUSER {user} ");
    let line = MANUAL
        .lines()
        .find(|line| line.starts_with(&start))
        .unwrap();
    let line = line.replace("PASSWORD", password);
    line.split(' ').map(str::to_owned).collect()
}

/// Creates the user `queue` with the password `first`, and with only the permissions that the manual lists.
fn add_user(redis: &Redis) {
    let command = user_of_manual("queue", "first");
    let command: Vec<&str> = command.iter().map(String::as_str).collect();
    assert_eq!(redis.query(&command), "OK");
}

/// Writes a new self-signed certificate for `localhost` to `NAME.crt` and `NAME.key`, and returns their paths.
fn write_certificate(served: &Served, name: &str) -> [String; 2] {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    // `openssl req -x509` marks its certificates like this.
    parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let certificate = parameters.self_signed(&key).unwrap();
    [("crt", certificate.pem()), ("key", key.serialize_pem())].map(|(ending, text)| {
        let file = format!("{name}.{ending}");
        served.dir.write(&file, &text);
        served.dir.path(&file).display().to_string()
    })
}

#[test]
fn an_unfit_server_is_refused_with_the_setting_to_change() {
    let evicting = Redis::start(&["--maxmemory-policy", "allkeys-lru"]);
    assert_refused(&evicting, "async", "maxmemory-policy noeviction");
    assert_refused(&Redis::valkey(&[]), "waitaof", "appendonly yes");
}

#[test]
fn redis_7_0_is_refused_for_waitaof() {
    if testing::redis::version() != (7, 0) {
        return testing::skip::because("redis-server is not version 7.0");
    }
    let server = Redis::start(&["--appendonly", "yes"]);
    assert_refused(&server, "waitaof", "Redis 7.2 or Valkey");
}

fn assert_refused(server: &Redis, durability: &str, remedy: &str) {
    let store = ["--store", &server.url(), "--redis-durability", durability];
    let output = try_to_serve(&Served::new(COPY), &store);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(stderr(&output).contains(remedy), "{output:?}");
}

/// Cloud providers forbid commands such as `CONFIG` and `KEYS`. The manual names the permissions of this user.
#[test]
fn a_user_with_few_permissions_goes_on_after_the_password_has_changed() {
    let redis = Redis::start(&[]);
    add_user(&redis);
    let served = Served::new(COPY);
    served.dir.write("password", "first\r\n");
    let url = redis.url().replace("//", "//queue@") + "/3";
    let file = served.dir.path("password");
    let store = [
        "--store",
        &url,
        "--redis-password-file",
        file.to_str().unwrap(),
    ];
    let queue = served.start("serve", "queue", &store);
    assert_eq!(submit(served.at, 0).status, 200);

    redis.query(&["acl", "setuser", "queue", "resetpass", ">second word"]);
    redis.query(&["client", "kill", "user", "queue"]);
    wait::until("the idle queue is not ready", || readiness(&queue).0 == 503);

    served.dir.write("password", "second word\n");
    wait::until("the queue is ready again", || readiness(&queue).0 == 200);
    wait::until("the queue takes items", || {
        submit(served.at, 1).status == 200
    });
    assert_whole(&served, 2);
}

#[test]
fn a_wrong_password_ends_the_start_and_is_not_shown() {
    let redis = Redis::start(&["--requirepass", "secret"]);
    let served = Served::new(COPY);
    let url = redis.url().replace("//", "//:misspelt@");
    // A URL that cannot be read must not show its password either.
    for (url, code) in [(url.clone(), 1), (format!("{url}/no-number"), 2)] {
        let output = try_to_serve(&served, &["--store", &url]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(!stderr(&output).contains("misspelt"), "{output:?}");
    }
}

#[test]
fn the_permissions_of_the_manual_are_enough_to_repair_move_and_take_over_a_queue() {
    let valkey = Redis::valkey(&["--appendonly", "yes", "--appendfsync", "always"]);
    add_user(&valkey);
    valkey.query(&["acl", "setuser", "queue", "+waitaof"]);
    let served = Served::new(COPY);
    let url = valkey.url().replace("//", "//queue:first@");
    let store = ["--store", &url, "--redis-durability", "waitaof"];
    let queue = served.start("serve", "queue", &store);
    assert_eq!(submit(served.at, 0).status, 200);
    valkey.query(&["flushall"]);
    wait::until("the queue is restored", || {
        submit(served.at, 1).status == 200
    });
    stop(queue);

    let [file, state] = ["export", "queue"].map(|name| served.dir.path(name).display().to_string());
    for command in ["export", "import"] {
        let output = program(&[&[command, &file, "--state", &state], &store[..]].concat()).output();
        assert_eq!(summary(&output.unwrap()), ("items=2".to_owned(), Some(0)));
        if command == "export" {
            valkey.query(&["flushall"]);
        }
    }
    let _successor = served.start("serve", "successor", &store);
    assert_whole(&served, 2);
    assert_eq!(valkey.query(&["acl", "log"]), "");
}

#[test]
fn the_permissions_of_the_manual_are_enough_while_a_cluster_moves_the_queue() {
    let cluster = Cluster::start();
    cluster.nodes.iter().for_each(add_user);
    let served = Served::new(COPY);
    let url = cluster.url().replace("//", "//queue:first@");
    let store = ["--store", &url, "--redis-durability", "wait:1"];
    let _queue = served.start("serve", "queue", &store);
    wait::until("the item is stored", || submit(served.at, 0).status == 200);

    cluster.move_slot(QUEUE_KEY);
    wait::until("the item is stored", || submit(served.at, 1).status == 200);
    for node in &cluster.nodes {
        assert_eq!(node.query(&["acl", "log"]), "");
    }
}

#[test]
fn self_signed_certificates_of_both_sides_may_change_while_the_queue_runs() {
    let served = Served::new(COPY);
    let [server_cert, server_key] = write_certificate(&served, "server");
    let [client_cert, client_key] = write_certificate(&served, "client");
    let port = free_port();
    let options = [
        ["--tls-port", &port.to_string()],
        ["--tls-cert-file", &server_cert],
        ["--tls-key-file", &server_key],
        ["--tls-ca-cert-file", &client_cert],
    ];
    let mut redis = Redis::start(options.as_flattened());
    let flags = [
        ["--store", &format!("rediss://127.0.0.1:{port}")],
        ["--redis-server-name", "localhost"],
        ["--redis-ca-file", &server_cert],
        ["--redis-cert-file", &client_cert],
        ["--redis-key-file", &client_key],
    ];

    let wrong_key = [
        flags[..4].as_flattened(),
        &["--redis-key-file", &server_key],
    ]
    .concat();
    let output = try_to_serve(&served, &wrong_key);
    assert_eq!(output.status.code(), Some(2), "{output:?}");
    assert!(
        stderr(&output).contains("another certificate"),
        "{output:?}"
    );

    let stranger = Child::start(serve_command(
        &served,
        "stranger",
        flags[..3].as_flattened(),
    ));
    wait::until("the log names the missing flag", || {
        stranger.log().concat().contains("set --redis-cert-file")
    });
    drop(stranger);

    let _queue = served.start("serve", "queue", flags.as_flattened());
    assert_eq!(submit(served.at, 0).status, 200);
    write_certificate(&served, "server");
    write_certificate(&served, "client");
    redis.restart();
    wait::until("the queue takes items", || {
        submit(served.at, 1).status == 200
    });
    assert_whole(&served, 2);
}

#[test]
fn a_self_signed_certificate_in_ssl_cert_file_may_change_while_the_queue_runs() {
    let served = Served::new(COPY);
    let [cert, key] = write_certificate(&served, "server");
    let port = free_port();
    let options = [
        ["--tls-port", &port.to_string()],
        ["--tls-cert-file", &cert],
        ["--tls-key-file", &key],
        ["--tls-auth-clients", "no"],
    ];
    let mut redis = Redis::start(options.as_flattened());
    let config = served.dir.path("pipeline.yaml");
    let state = served.dir.path("queue");
    let flags = [
        ["--config", config.to_str().unwrap()],
        ["--state", state.to_str().unwrap()],
        ["--listen", &served.at.to_string()],
        ["--store", &format!("rediss://127.0.0.1:{port}")],
        ["--redis-server-name", "localhost"],
    ];
    let mut command = program(&[&["serve"], flags.as_flattened()].concat());
    command.env("SSL_CERT_FILE", &cert);
    let _queue = Child::start(command);
    let accepts =
        |number| TcpStream::connect(served.at).is_ok() && submit(served.at, number).status == 200;
    wait::until("the queue takes items", || accepts(0));

    write_certificate(&served, "server");
    redis.restart();
    wait::until("the queue trusts the new certificate", || accepts(1));
    assert_whole(&served, 2);
}

#[test]
fn sentinel_names_the_server_that_has_taken_over() {
    let mut sentinel = Sentinel::start(Some("secret"));
    let served = Served::new(COPY);
    // The first Sentinel of the list does not run, and the queue is not in the default database.
    let login = format!("//:secret@127.0.0.1:{},", free_port());
    let url = sentinel.url().replace("//", &login) + "/3";
    let _queue = served.start("serve", "queue", &["--store", &url]);
    assert_eq!(submit(served.at, 0).status, 200);

    sentinel.primary.kill();
    wait::until("the replica takes the next item", || {
        submit(served.at, 1).status == 200
    });
    assert_whole(&served, 2);
}

#[test]
fn sentinel_may_have_a_login_of_its_own() {
    let sentinel = Sentinel::start(None);
    add_user(&sentinel.primary);
    let lock_out = ["acl", "setuser", "default", "resetpass", ">unknown"].map(str::to_owned);
    for command in [user_of_manual("finder", "other"), lock_out.to_vec()] {
        let mut redis_cli = testing::needs::command("redis-cli");
        redis_cli
            .args(["-p", &sentinel.port.to_string()])
            .args(command);
        assert_eq!(redis_cli.output().unwrap().stdout, b"OK\n");
    }

    let served = Served::new(COPY);
    served.dir.write("password", "other\n");
    let file = served.dir.path("password");
    let flags = [
        ["--store", &sentinel.url().replace("//", "//queue:first@")],
        ["--redis-sentinel-user", "finder"],
        ["--redis-sentinel-password-file", file.to_str().unwrap()],
    ];
    let output = try_to_serve(&served, &flags[0]);
    assert!(
        stderr(&output).contains("--redis-sentinel-password-file"),
        "{output:?}"
    );
    let _queue = served.start("serve", "queue", flags.as_flattened());
    assert_eq!(submit(served.at, 0).status, 200);
}
