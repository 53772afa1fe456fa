//! Linux reports the same error for a machine without IPv6, such as a Docker container, and for one without free ports.

use serde_json::Value;
use testing::python::checked;
use testing::{Child, child, needs, wait};

const ROUTES: &str =
    "routes: [{path: /, leaf: {url: 'http://[::1]:9/'}, merge: concat, timeout: 10s}]";

/// Starts scatter-gather in a network of its own, and runs a script there. Returns the coverage of a request.
fn coverage_after(script: &str) -> Value {
    needs::program("curl");
    needs::program("ip");
    needs::namespaces(&["--net"]);
    if !std::path::Path::new("/proc/net/if_inet6").exists() {
        testing::skip::now("this machine has no IPv6");
    }

    let routes = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&routes, ROUTES).unwrap();
    let flags = [
        "--listen=127.0.0.1:8080",
        "--config",
        routes.path().to_str().unwrap(),
    ];
    let command = child::image(env!("CARGO_BIN_EXE_scatter-gather"), &flags);
    let in_new_network = [
        "unshare",
        "--net",
        "sh",
        "-c",
        r#"ip link set lo up && exec "$@""#,
        "sh",
    ];
    let root = Child::start(child::through(&in_new_network, &command));
    root.logged("accepting requests");

    let run = |script: &str| {
        let target = format!("--target={}", root.pid());
        checked(&mut child::command(
            "nsenter",
            &["--net", &target, "sh", "-ec", script],
        ))
        .unwrap()
    };
    run(script);
    wait::until_some("the leaf was called", || {
        let output = run("curl -s --local-port 2000-3000 127.0.0.1:8080");
        let response: Value = serde_json::from_slice(&output.stdout).unwrap();
        let has_error = response["detail"].as_str()?.contains("os error 99");
        has_error.then(|| response["coverage"].clone())
    })
}

#[test]
fn an_ipv6_address_without_ipv6_is_a_failed_leaf() {
    let coverage = coverage_after("echo 1 > /proc/sys/net/ipv6/conf/lo/disable_ipv6");
    assert_eq!(coverage["failed"], 1, "{coverage}");
}

#[test]
fn a_lack_of_ports_is_overload() {
    // The listener has the only port of this range.
    let coverage = coverage_after("echo 8080 8080 > /proc/sys/net/ipv4/ip_local_port_range");
    assert_eq!(coverage["rejected"], 1, "{coverage}");
}
