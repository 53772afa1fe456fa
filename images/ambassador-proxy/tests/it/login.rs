//! Tests that the proxy logs in for its clients, also while the password changes.

use std::fs;

use tempfile::TempDir;
use testing::config_map;
use testing::redis::Redis;

use crate::support::{Client, Proxy, free_port, request, wait_until};

const OK: &str = "+OK\r\n";

/// A server with the user `app`, and a proxy that has the password in a Secret of Kubernetes.
struct Setup {
    redis: Redis,
    proxy: Proxy,
    port: u16,
    secret: TempDir,
}

impl Setup {
    fn start(password_in_file: &str, keys: &str) -> Setup {
        let redis = Redis::start(&[]);
        redis.query(&["acl", "setuser", "app", "on", ">one", "~*", "&*", "+@all"]);
        let secret = tempfile::tempdir().unwrap();
        config_map::mount(secret.path(), &[("password", password_in_file)]);
        let port = free_port();
        let config = format!(
            "db:\n  listen: 127.0.0.1:{port}\n  redis: true\n  servers: [127.0.0.1:{}:1]\n  \
             server_user: app\n  server_password_file: {}/password\n{keys}",
            redis.port,
            secret.path().display()
        );
        let proxy = Proxy::start(&config, &["--workers", "1"]);
        Setup {
            redis,
            proxy,
            port,
            secret,
        }
    }

    fn write_file(&self, password: &str) {
        config_map::mount(self.secret.path(), &[("password", password)]);
    }

    fn change_server(&self, password: &str) {
        let rule = format!(">{password}");
        assert_eq!(
            self.redis
                .query(&["acl", "setuser", "app", "resetpass", &rule]),
            "OK"
        );
    }

    /// Lets the server close its connections, so that the next request needs a new login.
    fn close_connections(&self) {
        self.redis.query(&["client", "kill", "user", "app"]);
        self.proxy.wait_for_no_connections();
    }
}

#[test]
fn no_request_fails_whether_the_file_or_the_server_changes_first() {
    let setup = Setup::start("\u{feff}one\r\n", "  timeout: 1m\n");
    let mut client = Client::connect(setup.port);
    assert_eq!(client.query(&["AUTH", "anything"]), OK);
    assert_eq!(client.query(&["SET", "key", "1"]), OK);
    assert!(setup.redis.query(&["client", "list"]).contains("user=app"));

    setup.write_file("two\n");
    assert_eq!(setup.proxy.post("/mgmt/v1/reload").status, 200);
    assert_eq!(client.query(&["SET", "key", "2"]), OK);
    assert!(setup.redis.query(&["client", "list"]).contains("user=app"));
    setup.close_connections();
    assert_eq!(client.query(&["SET", "key", "3"]), OK);
    setup
        .proxy
        .wait_for_log(&["falling back to an earlier one"]);
    setup.change_server("two");
    setup.close_connections();
    assert_eq!(client.query(&["SET", "key", "4"]), OK);

    setup.change_server("three");
    assert_eq!(client.query(&["SET", "key", "5"]), OK);
    setup.close_connections();
    client.send(&request(&["SET", "key", "6"]));
    setup
        .proxy
        .wait_for_log(&["refused server_user", "WRONGPASS"]);
    setup.write_file("three");
    assert_eq!(client.resp().unwrap(), OK.as_bytes());

    fs::remove_file(setup.secret.path().join("password")).unwrap();
    setup.close_connections();
    assert_eq!(client.query(&["SET", "key", "7"]), OK);
    assert!(!setup.proxy.log().contains("three"));
}

#[test]
fn the_status_warns_until_the_server_has_the_password_of_the_file() {
    let setup = Setup::start("one", "");
    setup.write_file("two");
    assert_eq!(Client::query_once(setup.port, &["SET", "key", "1"]), OK);
    let address = format!("rejected by 127.0.0.1:{}", setup.redis.port);
    setup
        .proxy
        .wait_for_status(&["WARNING", "earlier password", &address]);

    setup.change_server("two");
    wait_until("the warning ends without a request", || {
        !setup
            .proxy
            .ctl("status")
            .stdout
            .contains("earlier password")
    });
}

#[test]
fn the_status_has_the_latest_cause_of_a_failure() {
    let mut setup = Setup::start("wrong", "");
    assert!(Client::query_once(setup.port, &["GET", "key"]).starts_with('-'));
    setup.proxy.wait_for_status(&["authentication failed"]);

    setup.redis.kill();
    setup
        .proxy
        .wait_for_status(&["keeps failing: Connection refused"]);
}

#[test]
fn a_refused_login_leaves_the_status_without_a_request() {
    let setup = Setup::start("two", "");
    assert!(Client::query_once(setup.port, &["GET", "key"]).starts_with('-'));
    setup.proxy.wait_for_status(&["authentication failed"]);

    setup.change_server("two");
    setup.proxy.wait_for_status(&["not used yet"]);
}

#[test]
fn clients_and_servers_have_different_passwords() {
    let setup = Setup::start("wrong", "  redis_auth: front\n");
    let mut client = Client::connect(setup.port);
    assert!(client.query(&["GET", "key"]).starts_with("-NOAUTH"));
    assert!(client.query(&["AUTH", "one"]).starts_with('-'));
    assert_eq!(client.query(&["AUTH", "front"]), OK);

    // The server would accept this request from its default user.
    let reply = client.query(&["SET", "key", "1"]);
    assert!(reply.contains("refused the password"), "{reply}");
    assert_eq!(setup.redis.query(&["exists", "key"]), "0");

    setup.write_file("one");
    wait_until("the login works", || {
        client.query(&["SET", "key", "1"]) == OK
    });
}

#[test]
fn a_full_server_is_not_reported_as_a_wrong_password() {
    let setup = Setup::start("one", "");
    let mut operator = Client::connect(setup.redis.port);
    assert_eq!(operator.query(&["CONFIG", "SET", "maxclients", "1"]), OK);

    // A connection that the proxy has opened before the limit was set can still respond, and so clear the failure.
    wait_until("the health check has the reason", || {
        let reply = Client::query_once(setup.port, &["SUBSCRIBE", "news"]);
        assert_eq!(reply, "-ERR max number of clients reached\r\n");
        setup
            .proxy
            .servers_error()
            .contains("max number of clients")
    });
}

#[test]
fn clients_need_one_of_the_passwords_in_their_file() {
    for passthrough in [false, true] {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, "old\n").unwrap();
        let keys = format!(
            "  passthrough: {passthrough}\n  client_password_file: {}\n",
            file.path().display()
        );
        let setup = Setup::start("one", &keys);
        let mut connected = Client::connect(setup.port);
        assert!(connected.query(&["GET", "a"]).starts_with("-NOAUTH"));
        assert_eq!(connected.query(&["AUTH", "old"]), OK);

        for (text, status, valid) in [
            ("\u{feff}old\r\nnew\r\n\r\n", 200, &["old", "new"][..]),
            ("new", 200, &["new"]),
            (" \n", 422, &["new"]),
        ] {
            fs::write(&file, text).unwrap();
            assert_eq!(setup.proxy.post("/mgmt/v1/reload").status, status);
            for password in ["old", "new", "one", ""] {
                let is_accepted = Client::query_once(setup.port, &["AUTH", password]) == OK;
                assert_eq!(
                    is_accepted,
                    valid.contains(&password),
                    "{password} with {text:?}"
                );
            }
            assert_eq!(connected.query(&["SET", "a", "1"]), OK);
        }
        connected.query(&["RESET"]);
        assert!(connected.query(&["GET", "a"]).starts_with("-NOAUTH"));
    }
}

#[test]
fn a_user_that_the_pool_cannot_serve_gets_no_permissions() {
    let setup = Setup::start("one", "");
    let mut client = Client::connect(setup.port);
    for user in ["app", "default"] {
        let refusal = client.query(&["AUTH", "reader", "secret"]);
        assert!(refusal.starts_with("-WRONGPASS the proxy"), "{refusal}");
        assert!(client.query(&["SET", "k", "v"]).starts_with("-NOAUTH"));

        assert_eq!(client.query(&["AUTH", user, "secret"]), OK);
        assert_eq!(client.query(&["SET", "k", "v"]), OK);
    }
    let hello = client.query(&["HELLO", "3", "AUTH", "reader", "secret"]);
    assert!(hello.starts_with("-WRONGPASS"), "{hello}");
    setup.proxy.wait_for_status(&["WARNING", "an ACL user"]);
}
