//! Redis servers that need a login, TLS or Sentinel, and those that are unfit for a queue.

use std::fs;

use testing::redis::{Redis, Sentinel};
use testing::{free_port, wait};

use super::{COPY, assert_whole, stderr, submit, try_to_serve};
use crate::harness::Served;

#[test]
fn an_unfit_server_is_refused_with_the_setting_to_change() {
    let evicting = Redis::start(&["--maxmemory-policy", "allkeys-lru"]);
    let version_7_0 = Redis::start(&["--appendonly", "yes"]);
    let without_files = Redis::valkey(&[]);
    let served = Served::new(COPY);
    for (server, durability, remedy) in [
        (evicting, "async", "maxmemory-policy noeviction"),
        (version_7_0, "waitaof", "Redis 7.2 or Valkey"),
        (without_files, "waitaof", "appendonly yes"),
    ] {
        let store = ["--store", &server.url(), "--redis-durability", durability];
        let output = try_to_serve(&served, &store);
        assert_eq!(output.status.code(), Some(2), "{output:?}");
        assert!(stderr(&output).contains(remedy), "{output:?}");
    }
}

/// Cloud providers forbid commands such as `CONFIG` and `KEYS`. The README names the rights of this user.
#[test]
fn a_user_with_few_rights_goes_on_after_the_password_has_changed() {
    let redis = Redis::start(&[]);
    let rights = "acl setuser queue on ~{workqueue}:* +@hash +exists +select +info +time +wait +evalsha +script|load >first";
    assert_eq!(redis.ask(&rights.split(' ').collect::<Vec<_>>()), "OK");
    let served = Served::new(COPY);
    served.folder.write("password", "first\r\n");
    let url = redis.url().replace("//", "//queue@") + "/3";
    let file = served.folder.path("password");
    let store = [
        "--store",
        &url,
        "--redis-password-file",
        file.to_str().unwrap(),
    ];
    let _queue = served.start("serve", "queue", &store);
    assert_eq!(submit(served.at, 0).status, 200);

    redis.ask(&["acl", "setuser", "queue", "resetpass", ">second word"]);
    served.folder.write("password", "second word\n");
    redis.ask(&["client", "kill", "user", "queue"]);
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
fn a_server_with_tls_is_used_if_its_certificate_is_trusted() {
    let names = vec!["127.0.0.1".to_owned()];
    let certificate = rcgen::generate_simple_self_signed(names).unwrap();
    let folder = tempfile::tempdir().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    fs::write(path("cert.pem"), certificate.cert.pem()).unwrap();
    fs::write(path("key.pem"), certificate.signing_key.serialize_pem()).unwrap();

    let port = free_port();
    let options = [
        ["--tls-port", &port.to_string()],
        ["--tls-cert-file", &path("cert.pem")],
        ["--tls-key-file", &path("key.pem")],
        ["--tls-auth-clients", "no"],
    ];
    let _server = Redis::start(options.as_flattened());

    let mut served = Served::new(COPY);
    served.env = vec![("SSL_CERT_FILE", path("cert.pem").leak())];
    let store = ["--store", &format!("rediss://127.0.0.1:{port}")];
    let _queue = served.start("serve", "queue", &store);
    assert_eq!(submit(served.at, 0).status, 200);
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
