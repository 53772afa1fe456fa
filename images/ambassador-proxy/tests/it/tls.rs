//! Tests TLS to real Redis and memcached servers.

use std::fs;
use std::process::Command;
use std::time::Duration;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, date_time_ymd};
use testing::cache::Setting;
use testing::redis::Redis;

use crate::support::{Authority, Certificate, Client, Load, PROGRAM, Proxy, Server};
use crate::support::{free_port, request, run, wait_until};

const OK: &str = "+OK\r\n";

/// Starts a Redis, and returns it with its TLS port. Its other port has no TLS.
fn redis(authority: &Authority, certificate: &Certificate, options: &[&str]) -> (Redis, u16) {
    let port = free_port();
    let text = port.to_string();
    let options = [
        &["--tls-port", &text][..],
        &authority.redis_options(certificate),
        options,
    ];
    (Redis::start(&options.concat()), port)
}

fn pool(name: &str, listen: u16, server: u16, keys: &str) -> String {
    format!(
        "{name}: {{listen: '127.0.0.1:{listen}', servers: ['127.0.0.1:{server}:1 {name}'], {keys}}}\n"
    )
}

/// Parameters as `openssl req -x509` has them, which marks each certificate as an authority.
fn like_openssl(names: &[&str]) -> CertificateParams {
    let names: Vec<String> = names.iter().map(ToString::to_string).collect();
    let mut params = CertificateParams::new(names).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params
        .distinguished_name
        .push(DnType::CommonName, "common.test");
    params
}

fn expired(mut params: CertificateParams) -> CertificateParams {
    params.not_after = date_time_ymd(2020, 1, 1);
    params
}

#[test]
fn small_and_large_values_pass_through_tls_to_redis_and_memcached() {
    let authority = Authority::new();
    let certificate = authority.sign("127.0.0.1");
    let (server, redis_port) = redis(&authority, &certificate, &[]);
    let files = format!(
        "ssl_chain_cert={},ssl_key={}",
        certificate.cert, certificate.key
    );
    let memcached = Server::memcached(&["-Z", "-o", &files]);
    let ports = [free_port(), free_port()];
    let keys = format!("redis: true, redis_db: 1, tls: {}", authority.pool_value());
    let config = pool("db", ports[0], redis_port, &keys)
        + &pool("cache", ports[1], memcached.port, "tls: true");

    // `tls: true` trusts the authorities of the system.
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("nutcracker.yml");
    fs::write(&file, config).unwrap();
    let mut command = Command::new(PROGRAM);
    command.env("SSL_CERT_FILE", &authority.ca);
    let _proxy = Proxy::start_as(command, dir, file, &[]);

    let setting = |redis| Setting {
        redis,
        large: true,
        ..Setting::default()
    };
    let targets = [(ports[0], setting(true)), (ports[1], setting(false))];
    let load = Load::start(6, &targets, 1, Duration::ZERO);
    load.wait_for_rounds(100);
    load.finish();

    // More than the buffers of the kernel hold, so writes to the server are incomplete.
    let value = "0123456789".repeat(1_200_000);
    let mut client = Client::connect(ports[0]);
    client.send(&request(&["SET", "large", &value]));
    assert_eq!(client.resp().unwrap(), OK.as_bytes());
    assert!(client.query(&["GET", "large"]) == format!("$12000000\r\n{value}\r\n"));
    assert_eq!(server.query(&["-n", "1", "strlen", "large"]), "12000000");
}

#[test]
fn clients_and_the_log_learn_why_tls_fails() {
    let authority = Authority::new();
    let other = Authority::new();
    let for_address = || CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
    let open = ["--tls-auth-clients", "no"];
    let (good, good_port) = redis(&authority, &authority.sign("127.0.0.1"), &[]);
    let (_old, old_port) = redis(
        &authority,
        &authority.sign_with(&expired(for_address())),
        &open,
    );
    let [own, own_old, nameless] = [
        like_openssl(&["127.0.0.1"]),
        expired(like_openssl(&["127.0.0.1"])),
        like_openssl(&[]),
    ]
    .map(|params| {
        let certificate = authority.self_signed(&params);
        let (server, port) = redis(&authority, &certificate, &open);
        (port, format!("ca: {}", certificate.cert), server)
    });

    let ca = format!("ca: {}", authority.ca);
    let stranger = other.sign("proxy");
    let with_stranger = format!("{ca}, cert: {}, key: {}", stranger.cert, stranger.key);
    let named = |keys: &str, name: &str| format!("tls: {{{keys}, server_name: {name}}}");
    let tls = |keys: &str| format!("tls: {{{keys}}}");
    let cases = [
        (good_port, named(&ca, "other.test"), "is for another name"),
        (
            good_port,
            tls(&format!("ca: {}", other.ca)),
            "is not trusted",
        ),
        (good_port, tls(&ca), "requires a valid client certificate"),
        (
            good_port,
            tls(&with_stranger),
            "requires a valid client certificate",
        ),
        (good_port, "tls: false".to_owned(), "the server expects TLS"),
        (
            good.port,
            tls(&ca) + ", timeout: 300",
            "did not respond to the handshake",
        ),
        (old_port, tls(&ca), "has expired"),
        (own.0, tls(&own.1), OK),
        (own.0, named(&own.1, "common.test"), "is for another name"),
        (own.0, tls(&own_old.1), "is not trusted"),
        (own_old.0, tls(&own_old.1), "has expired"),
        (nameless.0, named(&nameless.1, "common.test"), OK),
        (
            nameless.0,
            named(&nameless.1, "common"),
            "is for another name",
        ),
    ];
    let ports = cases.each_ref().map(|_| free_port());
    let mut config = String::new();
    for (index, (server, keys, _)) in cases.iter().enumerate() {
        config += &pool(
            &format!("case-{index}-"),
            ports[index],
            *server,
            &format!("redis: true, {keys}"),
        );
    }
    let proxy = Proxy::start(&config, &[]);

    for (index, (_, keys, expected)) in cases.iter().enumerate() {
        let mut client = Client::connect(ports[index]);
        let mut reply = String::new();
        let has_come = testing::wait::came(|| {
            reply = client.query(&["SET", "key", "1"]);
            reply == OK || reply.contains(expected)
        });
        assert!(has_come && reply.contains(expected), "{keys}: {reply}");
        if *expected != OK {
            proxy.wait_for_log(&["server is failing", &format!("case-{index}-"), expected]);
        }
    }
    assert_eq!(good.query(&["exists", "key"]), "0");
}

#[test]
fn certificates_are_replaced_one_file_after_the_other_without_a_failed_request() {
    let [old, new] = [Authority::new(), Authority::new()];
    let (server, server_port) = redis(&old, &old.sign("127.0.0.1"), &[]);
    let in_use = old.sign("proxy");
    let dir = tempfile::tempdir().unwrap();
    let ca = dir.path().join("ca.pem");
    fs::copy(&old.ca, &ca).unwrap();
    let port = free_port();
    let keys = format!(
        "redis: true, tls: {{ca: {}, cert: {}, key: {}}}",
        ca.display(),
        in_use.cert,
        in_use.key
    );
    let proxy = Proxy::start(&pool("db", port, server_port, &keys), &["--workers", "1"]);
    let mut client = Client::connect(port);
    let query_on_new_connection = |client: &mut Client| {
        server.query(&["client", "kill", "type", "normal"]);
        proxy.wait_for_no_connections();
        client.query(&["SET", "key", "1"])
    };

    let next = new.sign("proxy");
    fs::copy(&next.cert, &in_use.cert).unwrap();
    assert_eq!(query_on_new_connection(&mut client), OK);
    let check = run(&format!("check -c {}", proxy.file.display()), dir.path());
    assert!(
        check
            .stderr
            .contains("the key belongs to another certificate"),
        "{}",
        check.stderr
    );

    // The open connection stays, although the server does not fit the new files yet.
    fs::copy(&next.key, &in_use.key).unwrap();
    fs::copy(&new.ca, &ca).unwrap();
    assert_eq!(proxy.post("/mgmt/v1/reload").status, 200);
    assert_eq!(client.query(&["SET", "key", "2"]), OK);

    let certificate = new.sign("127.0.0.1");
    let options = new
        .redis_options(&certificate)
        .map(|word| word.trim_start_matches("--"));
    assert_eq!(
        server.query(&[&["config", "set"][..], &options].concat()),
        "OK"
    );
    assert_eq!(client.query(&["SET", "key", "3"]), OK);
    assert_eq!(query_on_new_connection(&mut client), OK);

    // An authority that was removed from the file is not trusted any more.
    fs::copy(&old.ca, &ca).unwrap();
    assert!(query_on_new_connection(&mut client).contains("is not trusted"));
    fs::copy(&new.ca, &ca).unwrap();
    wait_until("requests work again", || {
        client.query(&["SET", "key", "4"]) == OK
    });
}
