//! Reads the archive of node agents by namespace, pod and container.

use std::fs;

use serde_json::{Value, json};

use crate::harness::Rig;
use crate::reading::{errors, printed};

/// The directory in the store of `kubernetes/log-saver/node.yaml`.
const NODE_AGENT: &str = "nodes/{host}/{namespace}/{pod}";

fn configure(rig: &Rig, logs: &str, dir: &str) {
    let state = rig.state();
    let store = rig.path("store");
    let text = format!(
        "logs: [{logs}]\nstate: {}\nstore: {{url: \"file://{}/{dir}\"}}\n",
        state.display(),
        store.display()
    );
    fs::write(rig.config(), text).unwrap();
}

fn write(rig: &Rig, dir: &str, file: &str, text: &str) {
    fs::create_dir_all(rig.logs().join(dir)).unwrap();
    rig.write(&format!("{dir}/{file}"), text);
}

/// Saves a line of each of four containers, and removes the logs and the journal, which a reader does not have.
fn saved_by_node_agent(tag: &str) -> Rig {
    let rig = Rig::new("").with_variable("NODE_NAME", "node-1");
    for (dir, message) in [
        ("shop_web-1_0a/nginx", "a"),
        ("shop_web-1_0a/proxy", "b"),
        ("shop_web-10_0b/nginx", "c"),
        ("test_web-1_0c/nginx", "d"),
    ] {
        let line = format!("2026-12-22T07:00:00Z stdout {tag} {message}\n");
        write(&rig, dir, "0.log", &line);
    }
    let path = rig
        .logs()
        .join("{namespace}_{pod}_{uid}/{container}/*.log*");
    let logs = format!("{{preset: kubernetes, path: {path:?}}}");
    configure(&rig, &logs, NODE_AGENT);
    printed(&rig, &["drain"]);

    fs::remove_dir_all(rig.logs()).unwrap();
    fs::remove_dir_all(rig.state()).unwrap();
    rig.with_variable("NODE_NAME", "laptop")
}

/// The lines that `cat --message` prints with these flags, sorted and joined with spaces.
fn messages(rig: &Rig, flags: &[&str]) -> String {
    let text = printed(rig, &[&["cat", "--message"], flags].concat());
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines.join(" ")
}

fn json_line(rig: &Rig, args: &[&str]) -> Value {
    serde_json::from_str(&printed(rig, &[args, &["--json"]].concat())).unwrap()
}

#[test]
fn logs_are_selected_by_namespace_pod_and_container() {
    let rig = saved_by_node_agent("F");
    for (flags, expected) in [
        ("--namespace shop", "a b c"),
        ("--pod web-1", "a b d"),
        ("--container nginx", "a c d"),
        ("--namespace shop --pod web-1 --container nginx", "a"),
        ("--namespace {shop,dev} --pod web-* --stream nginx", "a c"),
    ] {
        let flags: Vec<&str> = flags.split(' ').collect();
        assert_eq!(messages(&rig, &flags), expected, "{flags:?}");
        let objects = printed(&rig, &[&["ls"], &flags[..]].concat());
        assert_eq!(objects.lines().count(), expected.split(' ').count());
    }

    let line = json_line(&rig, &["cat", "--message", "--grep", "^c$"]);
    let expected = json!({"namespace": "shop", "pod": "web-10", "container": "nginx", "stream": "nginx", "line": "c"});
    assert_eq!(line, expected);
    let object = json_line(&rig, &["ls", "--pod", "web-10"]);
    for kind in ["namespace", "pod", "container"] {
        assert_eq!(object[kind], expected[kind]);
    }
}

#[test]
fn split_lines_of_different_pods_are_not_joined() {
    let rig = saved_by_node_agent("P");
    assert_eq!(messages(&rig, &[]), "a b c d");
}

#[test]
fn a_selection_without_logs_is_an_error_that_lists_the_names() {
    let rig = saved_by_node_agent("F");
    for (flags, expected) in [
        (
            "--namespace shp",
            "no logs of a namespace `shp`; expected one of shop, test; did you mean shop?",
        ),
        (
            "--pod web-10 --namespace test",
            "no logs of a pod `web-10` that match --namespace test; expected one of web-1;",
        ),
        ("--pod pod/web-1", "expected the pod, such as web"),
    ] {
        for command in ["cat", "ls"] {
            let args: Vec<&str> = [command].into_iter().chain(flags.split(' ')).collect();
            let output = rig.run(&args);
            assert_eq!(output.status.code(), Some(2), "{args:?}");
            assert!(errors(&output).contains(expected), "{}", errors(&output));
        }
    }
}

#[test]
fn another_store_url_than_that_of_the_writer_is_reported() {
    let rig = saved_by_node_agent("F");
    for (dir, expected) in [
        ("nodes", "neither store.url nor a stream has {pod}"),
        ("{pod}", "do not match store.url, such as nodes/node-1/"),
    ] {
        configure(&rig, "{stream: web, path: /nowhere/*.log}", dir);
        let output = rig.run(&["cat", "--pod", "web-1"]);
        assert_eq!(output.status.code(), Some(2), "{dir}");
        assert!(errors(&output).contains(expected), "{}", errors(&output));
    }
}

#[test]
fn logs_of_sidecars_are_selected_by_the_pod_that_saved_them() {
    let mut rig = Rig::new("").with_variable("POD_NAMESPACE", "shop");
    let logs = format!("{{stream: access, path: {:?}}}", rig.logs().join("*.log"));
    configure(&rig, &logs, "{namespace}/{pod}/dt={date}");
    for pod in ["web-1", "web-2"] {
        rig = rig.with_variable("POD_NAME", pod);
        rig.write(&format!("{pod}.log"), &format!("line of {pod}\n"));
        printed(&rig, &["drain"]);
    }

    let expected =
        json!({"namespace": "shop", "pod": "web-1", "stream": "access", "line": "line of web-1"});
    assert_eq!(json_line(&rig, &["cat", "--pod", "web-1"]), expected);
}

#[test]
fn containers_of_docker_are_selected_by_their_ids() {
    let rig = Rig::new("");
    let ids = ["1a".repeat(32), "2b".repeat(32)];
    for id in &ids {
        write(&rig, id, &format!("{id}-json.log"), &format!("{id}\n"));
    }
    let path = rig.logs().join("{id}/*-json.log*");
    configure(&rig, &format!("{{preset: docker, path: {path:?}}}"), "");
    printed(&rig, &["drain"]);

    let id = &ids[1];
    let line = json_line(&rig, &["cat", "--container", &id[..12]]);
    assert_eq!(line, json!({"container": id, "stream": id, "line": id}));
}
