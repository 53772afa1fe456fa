//! Makes a typo in the sidecar of a StatefulSet, and follows the manual's commands for kustomize and for Helm.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use e2e::helm::{self, Chart};
use e2e::kubernetes::{self, Namespace, Node, Pod, until};

use crate::manual::block;

const KEY: &str = "passthrough";
const TYPO: &str = "pasthrough";

/// The application before it gets a sidecar. It lacks the `metadata`, which the manual prints.
const STATEFUL_SET: &str = "
apiVersion: apps/v1
spec:
  selector: {matchLabels: {app: shop}}
  template:
    metadata: {labels: {app: shop}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: web
          image: cluster.local/tools:1
          command: [sh, -c, 'trap exit TERM; httpd -f -p 8000 & wait']
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
";

#[test]
fn with_kustomize_check_stops_a_typo_and_a_stateful_set_recovers_from_an_unchecked_one()
-> Result<()> {
    kubernetes::test(|namespace| {
        let dir = tempfile::tempdir()?;
        let dir = dir.path();
        std::os::unix::fs::symlink(e2e::root(), dir.join("patterns"))?;
        let metadata = block("yaml", "shop-proxy}")?.replace("Deployment", "StatefulSet");
        fs::write(dir.join("shop.yaml"), metadata + STATEFUL_SET)?;
        fs::write(
            dir.join("kustomization.yaml"),
            block("yaml", "[nutcracker")?,
        )?;

        let config = block("yaml", KEY)?;
        let configure = |key: &str| {
            fs::write(dir.join("nutcracker.yml"), config.replace(KEY, key))?;
            namespace.load_images(&namespace.kubectl(&["kustomize", &dir.to_string_lossy()])?)
        };
        let commands = block("sh", "kubectl apply")?;
        let (checked, _) = commands.split_once("kubectl rollout").context("no end")?;

        live_through_typo(namespace, dir, configure, checked)
    })
}

#[test]
fn with_helm_check_stops_a_typo_and_a_stateful_set_recovers_from_an_unchecked_one() -> Result<()> {
    kubernetes::test(|namespace| {
        let chart = Chart::for_each_helm()?.pop().context("Helm")?;
        chart.use_library()?;
        let workload = format!("kind: StatefulSet\nmetadata: {{name: shop}}{STATEFUL_SET}");
        chart.set_workload(&workload)?;

        // Helm does not look into a configuration that is given as text.
        let config = block("yaml", KEY)?;
        let own_values = fs::read_to_string(chart.path("values.yaml"))?;
        let configure = |key: &str| {
            let text = config.replace(KEY, key);
            let sidecars = format!("sidecars: {{ambassador-proxy: {{config: {text:?}}}}}");
            chart.edit("values.yaml", |_| format!("{own_values}\n{sidecars}"))?;
            namespace.load_images(&chart.template("shop", "")?)
        };

        let checked = helm::block("helm template shop ./shop")?;
        live_through_typo(namespace, &chart.path("../"), configure, &checked)
    })
}

/// `configure` sets the spelling of [`KEY`]. The last of the commands in `checked` deploys the configuration.
fn live_through_typo(
    namespace: &Namespace,
    dir: &Path,
    configure: impl Fn(&str) -> Result<()>,
    checked: &str,
) -> Result<()> {
    let (_, unchecked) = checked.rsplit_once("&&").context("nothing is checked")?;
    let revision = || {
        let query = "--output=jsonpath={.metadata.generation}";
        namespace.kubectl(&["get", "statefulset/shop", query])
    };

    configure(KEY)?;
    run(namespace, dir, checked)?;
    namespace.ready_pods("app=shop", 1)?;
    let working = revision()?;

    configure(TYPO)?;
    let error = run(namespace, dir, checked).err().context("check passed")?;
    ensure!(error.to_string().contains(TYPO), "{error}");
    ensure!(revision()? == working, "the typo was deployed");

    run(namespace, dir, unchecked)?;
    let stuck = until("the pod to report the typo", || {
        let logs = namespace.kubectl(&["logs", "shop-0", "-c", "ambassador-proxy"])?;
        ensure!(logs.contains(TYPO), "{logs}");
        only_pod(namespace)
    })?;

    configure(KEY)?;
    run(namespace, dir, checked)?;
    until("the controller to see the correction", || {
        let query = "--output=jsonpath={.status.observedGeneration}";
        ensure!(namespace.kubectl(&["get", "statefulset/shop", query])? == revision()?);
        Ok(())
    })?;
    let pod = only_pod(namespace)?;
    ensure!(
        pod.uid() == stuck.uid() && pod.object["metadata"]["deletionTimestamp"].is_null(),
        "Kubernetes replaces the pod itself, so the manual asks for a needless step"
    );

    let page = testing::readme::read("docs/kubernetes.md");
    let row = page.lines().find(|it| it.starts_with("| StatefulSet |"));
    let remedy = row
        .and_then(|it| it.split('`').nth(1))
        .context("no remedy")?;
    run(namespace, dir, &remedy.replace("POD", &stuck.name))?;
    namespace.ready_pods("app=shop", 1).map(drop)
}

fn only_pod(namespace: &Namespace) -> Result<Pod> {
    namespace.pods("app=shop")?.pop().context("there is no pod")
}

/// Runs commands of the manual in a directory, with kubectl and the newest Helm set to this namespace.
fn run(namespace: &Namespace, dir: &Path, commands: &str) -> Result<String> {
    let helm = helm::programs().pop().unwrap_or_default();
    let script = format!(
        r#"cd "{dir}"
export KUBECONFIG="${node}/kubeconfig" KUBECACHEDIR="$PWD/cache"
kubectl() {{ command kubectl --namespace {name} "$@"; }}
helm() {{ command "{helm}" --namespace {name} "$@"; }}
{commands}"#,
        dir = dir.display(),
        node = Node::VARIABLE,
        name = namespace.name(),
        helm = helm.display(),
    );
    let path = dir.join("commands.sh");
    fs::write(&path, script)?;
    namespace.run_script(&path.to_string_lossy())
}
