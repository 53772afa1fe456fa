//! Tests the proxy with the client libraries and tools that applications use.
//!
//! The Python libraries are downloaded once. If their index cannot be reached, the tests are skipped.

use std::path::Path;
use std::process::Command;

use testing::python::{checked, programs};

use crate::support::{Proxy, Server, free_port};

/// The servers and pools that all clients here use.
struct Setting {
    _servers: Vec<Server>,
    plain: u16,
    resp2: u16,
    secret: u16,
    cache: u16,
    proxy: Proxy,
}

fn setting() -> Setting {
    let locked = ["--requirepass", "secret"];
    let servers = vec![
        Server::redis(&[]),
        Server::redis(&[]),
        Server::redis(&locked),
        Server::redis(&locked),
        Server::memcached(&[]),
        Server::memcached(&[]),
    ];
    let ports: [u16; 4] = std::array::from_fn(|_| free_port());
    let [plain, resp2, secret, cache] = ports;
    let pools = [
        ("plain", plain, 0, "redis: true"),
        ("resp2", resp2, 0, "redis: true\n  resp3: false"),
        ("secret", secret, 2, "redis: true\n  redis_auth: secret"),
        ("cache", cache, 4, "flush_all: true"),
    ];
    let pools = pools.map(|(name, port, first, line)| {
        let entries = servers[first].entry("a") + &servers[first + 1].entry("b");
        format!(
            "{name}:\n  listen: 127.0.0.1:{port}\n  timeout: 10000\n  {line}\n  servers:\n{entries}"
        )
    });
    let proxy = Proxy::start(&pools.concat(), &[]);
    Setting {
        _servers: servers,
        plain,
        resp2,
        secret,
        cache,
        proxy,
    }
}

/// Runs a script with a package; the last line it prints must begin with `all ok`.
fn run_script(package: &str, script: &str, ports: &[u16]) {
    if let Some(programs) = programs(package) {
        run_with(&programs.join("python"), script, ports);
    }
}

/// Runs a script with its interpreter; the last line it prints must begin with `all ok`.
fn run_with(interpreter: &Path, script: &str, ports: &[u16]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/it/testdata")
        .join(script);
    let mut command = Command::new(interpreter);
    command
        .arg(path)
        .args(ports.iter().map(ToString::to_string));
    let output = checked(&mut command).unwrap_or_else(|error| panic!("{script}: {error}"));
    let printed = String::from_utf8_lossy(&output.stdout);
    println!("{script}:\n{printed}");
    assert!(
        printed
            .lines()
            .last()
            .is_some_and(|line| line.starts_with("all ok")),
        "{printed}"
    );
}

fn redis_py(package: &str) {
    let setting = setting();
    run_script(
        package,
        "redis_client.py",
        &[setting.plain, setting.resp2, setting.secret],
    );
    for pool in ["plain", "resp2", "secret"] {
        let series = format!("ambassador_proxy_pool_forward_error_total{{pool=\"{pool}\"}}");
        assert_eq!(setting.proxy.metric(&series), 0.0, "{pool}");
    }
}

#[test]
fn redis_py_3() {
    // This version imports distutils, which only setuptools provides from Python 3.12 on.
    redis_py("redis==3.5.3 setuptools==80.9.0");
}

#[test]
fn redis_py_5() {
    redis_py("redis==5.*");
}

/// This library always sends `HELLO 3`, and does not fall back to RESP2 if that is refused.
#[test]
fn redis_py_8_1() {
    redis_py("redis==8.2.*");
}

#[test]
fn redis_py_newest() {
    redis_py("redis");
}

#[test]
fn phpredis() {
    testing::needs::package(
        "php-redis",
        testing::needs::command("php").args(["--ri", "redis"]),
    );
    let setting = setting();
    let ports = [setting.plain, setting.secret];
    run_with(Path::new("php"), "redis_client.php", &ports);
}

#[test]
fn redis_rb() {
    testing::needs::package(
        "ruby-redis",
        testing::needs::command("ruby").args(["-e", "require 'redis'"]),
    );
    let setting = setting();
    let ports = [setting.plain, setting.secret];
    run_with(Path::new("ruby"), "redis_client.rb", &ports);
}

#[test]
fn pymemcache() {
    let setting = setting();
    run_script("pymemcache", "memcache_client.py", &[setting.cache]);
}

#[test]
fn libmemcached() {
    let setting = setting();
    let mut command = testing::needs::command("memccapable");
    command.args([
        "-h",
        "127.0.0.1",
        "-p",
        &setting.cache.to_string(),
        "-a",
        "-t",
        "10",
    ]);
    let output = command
        .output()
        .expect("memccapable is installed (`cargo xtask setup`)");
    let printed = [&output.stdout[..], &output.stderr[..]].concat();
    let printed = String::from_utf8_lossy(&printed);
    assert!(
        output.status.success() && printed.contains("All tests passed"),
        "{printed}"
    );
}
