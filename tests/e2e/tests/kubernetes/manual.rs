//! Follows the section on Leases in docs/leader-elector/backends.md, with a web server that knows nothing of it.

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, until};

use crate::leaders::token_of;

/// The application before it gets a sidecar.
const SHOP: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: shop}
spec:
  replicas: 4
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
---
apiVersion: v1
kind: Service
metadata: {name: shop}
spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: shop}}
";

#[test]
fn an_application_keeps_electing_after_its_neighbour_was_deleted() -> Result<()> {
    kubernetes::test(|namespace| {
        apply_manual(namespace, &[])?;
        apply_manual(namespace, &[("shop", "blog")])?;
        only_leader(namespace, "app=blog")?;
        let leader = only_leader(namespace, "app=shop")?;

        namespace.kubectl(&["delete", "deployment,serviceaccount", "blog"])?;
        namespace.kubectl(&["delete", "role,rolebinding", "blog-elector"])?;
        namespace.evict(&leader)?;
        ensure!(only_leader(namespace, "app=shop")?.name != leader.name);
        Ok(())
    })
}

#[test]
fn a_rolling_update_adds_raft_to_more_pods_than_expected() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply_files(&[
            ("kustomization.yaml", "resources: [shop.yaml]"),
            ("shop.yaml", SHOP),
        ])?;
        namespace.rolled_out("deployment/shop")?;

        let secret = "--from-literal=peer-secret=secret-of-the-members-in-a-test";
        namespace.kubectl(&["create", "secret", "generic", "shop-elector", secret])?;
        let edits = [
            (
                "components/leader-elector",
                "components/leader-elector-raft",
            ),
            ("mode: auto", "mode: auto\npeers-dns: shop:4041\nexpect: 3"),
        ];
        apply_manual(namespace, &edits)?;
        namespace.rolled_out("deployment/shop")?;
        only_leader(namespace, "app=shop").map(drop)
    })
}

#[test]
fn a_typo_in_the_configuration_stops_the_rollout_and_old_pods_still_start() -> Result<()> {
    kubernetes::test(|namespace| {
        let one_pod = ("replicas: 4", "replicas: 1");
        apply_manual(namespace, &[one_pod])?;
        let old_pod = namespace.ready_pods("app=shop", 1)?.remove(0);

        apply_manual(namespace, &[one_pod, ("app-port", "app_port")])?;
        until("a new pod to report the typo", || {
            let pods = namespace.pods("app=shop")?;
            let mut statuses = pods.iter().flat_map(Pod::containers);
            ensure!(statuses.any(|it| it.to_string().contains("app_port")));
            Ok(())
        })?;

        namespace.evict(&old_pod)?;
        until("the replacement of the old pod to lead", || {
            let pods = namespace.pods("app=shop")?;
            let leader = pods.iter().find(|pod| token_of(pod).is_some());
            ensure!(leader.context("no pod leads")?.name != old_pod.name);
            Ok(())
        })
    })
}

/// The first block of the pages on Kubernetes that is in this language and contains this text.
pub(crate) fn block(language: &str, text: &str) -> Result<String> {
    ["docs/kubernetes.md", "docs/leader-elector/backends.md"]
        .map(testing::readme::read)
        .concat()
        .split("```")
        .filter_map(|it| it.strip_prefix(language)?.strip_prefix('\n'))
        .find(|it| it.contains(text))
        .map(str::to_owned)
        .with_context(|| format!("the manual has no block with {text}"))
}

/// Applies the manual's blocks to [`SHOP`], after replacing texts in all of them.
fn apply_manual(namespace: &Namespace, edits: &[(&str, &str)]) -> Result<()> {
    let mut files = [
        (
            "kustomization.yaml",
            block("yaml", "rbac.yaml")?.replace("shop.yaml", "base"),
        ),
        ("rbac.yaml", block("yaml", "RoleBinding")?),
        ("leader-elector.yml", block("yaml", "mode: auto")?),
        (
            "base/kustomization.yaml",
            "resources: [app.yaml]\npatches: [path: edit.yaml]".to_owned(),
        ),
        ("base/app.yaml", SHOP.to_owned()),
        (
            "base/edit.yaml",
            format!(
                "apiVersion: apps/v1\n{}",
                block("yaml", "serviceAccountName")?
            ),
        ),
    ];
    for (_, text) in &mut files {
        for (from, to) in edits {
            *text = text.replace(from, to);
        }
    }
    namespace.apply_files(&files.each_ref().map(|(name, text)| (*name, text.as_str())))
}

fn only_leader(namespace: &Namespace, selector: &str) -> Result<Pod> {
    until("one leader", || {
        let mut pods = namespace.ready_pods(selector, 4)?;
        pods.retain(|pod| token_of(pod).is_some());
        ensure!(pods.len() == 1, "{} pods lead", pods.len());
        Ok(pods.remove(0))
    })
}
