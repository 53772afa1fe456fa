//! Files that the configuration leaves out.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use testing::Signal;

use crate::harness::{Rig, lines};

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
}

/// Writes a configuration with one entry of logs.
fn configure(rig: &Rig, entry: &str) {
    let text = format!(
        "logs: [{entry}]\nstate: {}\nstore: {{url: \"file://{}\"}}\ncut: {{age: 100ms}}\n",
        rig.state().display(),
        rig.path("store").display()
    );
    fs::write(rig.config(), text).unwrap();
}

fn checked(rig: &Rig) -> String {
    let output = rig.run(&["check"]);
    let printed = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{printed}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn namespaces_pods_and_containers_are_excluded() {
    let rig = Rig::new("");
    let pods = rig.path("pods");
    for name in [
        "kube-system_dns-1_0a/coredns",
        "openshift-dns_dns-2_0b/dns",
        "shop_web-1_0c/nginx",
        "shop_web-1_0c/istio-proxy",
        "shop_job-1_0d/job",
    ] {
        write(&pods.join(name).join("0.log"), "a line\n");
    }
    let path = format!(
        "{}/{{namespace}}_{{pod}}_{{uid}}/{{container}}/*.log*",
        pods.display()
    );
    for (exclude, expected) in [
        ("kube-system", 4),
        ("[kube-system, \"openshift-*\"]", 3),
        ("\"kube-system, openshift-*\"", 3),
        ("{namespaces: [kube-system, \"openshift-*\"]}", 3),
        (
            "{namespace: kube-system, container: istio-proxy, pods: [\"job-*\"]}",
            2,
        ),
        ("\"**/kube-system_*/**\"", 4),
        ("istio-proxy", 4),
    ] {
        configure(
            &rig,
            &format!("{{preset: kubernetes, path: \"{path}\", exclude: {exclude}}}"),
        );
        let checked = checked(&rig);
        assert!(
            checked.contains(&format!("\n{expected} files match")),
            "{exclude}: {checked}"
        );
        assert_eq!(
            checked.matches("excluded: ").count(),
            5 - expected,
            "{exclude}: {checked}"
        );
    }
}

/// The directory of a container has a file that names it.
#[test]
fn containers_of_docker_are_excluded_by_name() {
    let rig = Rig::new("");
    let containers = rig.path("containers");
    for (id, config) in [
        (
            "1a",
            r#"{"ID":"1a","Name":"/shop-web-1","Config":{"Image":"shop/web:1","Labels":{"com.docker.compose.service":"web"}}}"#,
        ),
        (
            "2b",
            r#"{"Name":"/k8s_dns_dns-1","Config":{"Labels":{"io.kubernetes.pod.namespace":"kube-system","io.kubernetes.container.name":"dns"}}}"#,
        ),
        ("3c", "{}"),
    ] {
        write(&containers.join(id).join("config.v2.json"), config);
        write(
            &containers.join(id).join(format!("{id}-json.log")),
            "{\"log\":\"a\\n\"}\n",
        );
    }
    let path = format!("{}/{{id}}/*-json.log*", containers.display());
    for (exclude, left_out) in [
        ("shop-web-1", "1a"),
        ("{containers: [\"shop-*\"]}", "1a"),
        ("{service: web}", "1a"),
        ("{images: [\"shop/*\"]}", "1a"),
        ("{namespace: kube-system}", "2b"),
        ("{id: 3c}", "3c"),
    ] {
        configure(
            &rig,
            &format!("{{preset: docker, path: \"{path}\", exclude: {exclude}}}"),
        );
        let checked = checked(&rig);
        let expected = format!("excluded: {}\n", containers.join(left_out).display());
        assert!(
            checked.contains(&expected) && checked.contains("\n2 files match"),
            "{exclude}: {checked}"
        );
    }
}

#[test]
fn saved_lines_of_an_excluded_file_stay_in_the_store() {
    let rig = Rig::new("");
    let entry = |exclude: &str| {
        format!(
            "{{stream: web, path: \"{}/*.log*\"{exclude}}}",
            rig.logs().display()
        )
    };
    configure(&rig, &entry(""));
    rig.write("a.log", &lines(0..10));
    rig.write("b.log", &lines(10..20));
    let child = rig.start();
    rig.until_saved(lines(0..20).len() as u64);

    // While the process runs, and after a restart.
    configure(&rig, &entry(", exclude: b.log"));
    child.signal(Signal::SIGHUP);
    child.logged("configuration reloaded");
    rig.write("b.log", &lines(20..30));
    rig.write("a.log", &lines(30..40));
    assert_eq!(rig.stop(child), 0);
    fs::rename(rig.logs().join("b.log"), rig.logs().join("b.log.1")).unwrap();
    rig.write("b.log", &lines(40..50));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    let saved: Vec<String> = rig
        .restored()
        .into_values()
        .map(|text| String::from_utf8(text).unwrap())
        .collect();
    assert_eq!(saved, [lines(0..10) + &lines(30..40), lines(10..20)]);
    let odd_name = OsStr::from_bytes(b"b.log.\xff");
    fs::write(rig.logs().join(odd_name), "a line\n").unwrap();
    configure(&rig, &entry(", exclude: \"b.*\""));
    let output = rig.run(&["status", "--json"]);
    let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(status["excluded"].as_array().unwrap().len(), 3, "{status}");
    fs::remove_file(rig.logs().join(odd_name)).unwrap();
    configure(&rig, &entry(", exclude: b.log"));
    let status = String::from_utf8(rig.run(&["status"]).stdout).unwrap();
    assert!(
        status.contains("unsaved_bytes=0") && status.contains("lost_bytes=0"),
        "{status}"
    );
    assert_eq!(status.matches("excluded: ").count(), 2, "{status}");

    // Included again, the file goes on where it was left.
    configure(&rig, &entry(""));
    assert_eq!(rig.run(&["drain"]).status.code(), Some(0));
    let mut all: Vec<String> = rig.text().lines().map(str::to_owned).collect();
    all.sort();
    let mut expected: Vec<String> = lines(0..50).lines().map(str::to_owned).collect();
    expected.sort();
    assert_eq!(all, expected);
}
