//! Checks the blocks that a reader copies from the pages on Compose and Kubernetes.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};

use super::kustomize::{build, containers, find, has_kubectl};
use crate::{read, root};

/// The YAML blocks of a page.
pub(super) fn blocks(page: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    for rest in read(page).split("```yaml\n").skip(1) {
        let (block, _) = rest.split_once("```").expect("the end of the block");
        blocks.push(block.to_owned());
    }
    blocks
}

#[test]
fn the_page_on_kubernetes_adds_two_sidecars_to_its_deployment() {
    if !has_kubectl() {
        return;
    }
    let blocks = blocks("docs/kubernetes.md");
    let block_with = |text: &str| blocks.iter().find(|it| it.contains(text)).expect(text);
    let deployment = format!("apiVersion: apps/v1\n{}", block_with("image: my-app"));
    // One of the labels comes from an overlay.
    let deployment = deployment.replace(", container-patterns/metrics-adapter: enabled", "");
    let kustomization =
        block_with("credentials.env").replace("components:", "components:\n  - labels");

    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    std::os::unix::fs::symlink(root(), dir.join("patterns")).expect("a link");
    fs::create_dir(dir.join("labels")).expect("a directory");
    for (name, content) in [
        ("kustomization.yaml", kustomization.as_str()),
        ("labels/kustomization.yaml", block_with("kind: Component")),
        ("shop.yaml", &deployment),
        ("log-sidecar.yml", block_with("stream: app")),
        ("credentials.env", "AWS_ACCESS_KEY_ID=any\n"),
    ] {
        fs::write(dir.join(name), content).expect("a file");
    }
    let objects = build(dir);

    let pod = &find(&objects, "Deployment", "shop")["spec"]["template"]["spec"];
    let mut names = BTreeSet::new();
    for container in containers(pod) {
        // The restricted Pod Security Standard asks this of every container, unless the pod sets it.
        let context = &container["securityContext"];
        assert_eq!(context["runAsNonRoot"], true, "{}", container["name"]);
        names.insert(container["name"].as_str().expect("a name").to_owned());
    }
    let expected = ["log-sidecar", "metrics-adapter", "shop"].map(String::from);
    assert_eq!(names, BTreeSet::from(expected));
}

/// The image of log-sidecar gives a new volume the mode 0777.
#[test]
fn logrotate_accepts_the_log_volume_with_the_configuration_of_the_manual() {
    let dir = tempfile::tempdir().expect("a directory");
    let dir = dir.path();
    // logrotate checks the directory only when it runs as root.
    let is_root = dir.metadata().expect("a directory").uid() == 0;
    if !is_root {
        return testing::skip::because(testing::needs::NOT_ROOT);
    }

    let volume = dir.join("logs");
    fs::create_dir(&volume).expect("a directory");
    fs::set_permissions(&volume, fs::Permissions::from_mode(0o777)).expect("a mode");
    fs::write(volume.join("app.log"), "a line\n").expect("a file");

    let page = read("docs/log-sidecar/files.md");
    let (_, rest) = page.split_once("```text\n/var/log/app").expect("a block");
    let (block, _) = rest.split_once("```").expect("the end of the block");
    let config = dir.join("logrotate.conf");
    fs::write(&config, format!("{}{block}", volume.display())).expect("a file");

    let mut logrotate = testing::needs::command("logrotate");
    logrotate.args(["--force", "--state", "state"]).arg(config);
    let output = logrotate.current_dir(dir).output().expect("logrotate");
    assert!(volume.join("app.log.1").exists(), "{output:?}");
}

#[test]
fn the_network_policy_admits_the_probe_ports_and_no_admin_port() {
    let blocks = blocks("docs/kubernetes.md");
    let policy = blocks.iter().find(|it| it.contains("kind: NetworkPolicy"));
    let policy: serde_json::Value =
        serde_saphyr::from_str(policy.expect("a policy")).expect("YAML");
    let rules = policy["spec"]["ingress"].as_array().expect("rules");
    let ports = rules
        .iter()
        .flat_map(|it| it["ports"].as_array().expect("ports"));

    let table = read("docs/operate/README.md");
    let mut probe_ports = 0;
    for port in ports.map(|it| &it["port"]) {
        assert!(!table.contains(&format!(":{port}` | Admin")), "{port}");
        probe_ports += usize::from(table.contains(&format!(":{port}` | Probe")));
    }
    assert!(probe_ports >= 7, "{probe_ports}");
}

#[test]
fn the_table_of_resources_has_the_requests_of_the_components() {
    let table = read("docs/operate/README.md");
    for image in [
        "ambassador-proxy",
        "container-init",
        "leader-elector",
        "log-sidecar",
        "metrics-adapter",
    ] {
        let component = read(&format!("kubernetes/components/{image}/sidecar.yaml"));
        let (_, rest) = component.split_once("requests: {cpu: ").expect("requests");
        let (requests, _) = rest.split_once('}').expect("a mapping in one line");

        let row = format!("| {image} | {} |", requests.replace("memory: ", ""));
        assert!(table.contains(&row), "{row}");
    }
}
