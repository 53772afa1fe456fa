//! Installs a chart from `helm create` with the library chart.

use anyhow::{Context, Result, ensure};
use e2e::helm::{Chart, block};
use e2e::kubernetes::{self, Namespace, Pod, until};

/// The chart's own values, for a restricted namespace and the node's image.
pub(crate) const RESTRICTED: &str = "
image: {repository: cluster.local/tools, tag: '1'}
podSecurityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}
securityContext: {runAsUser: 1000, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
livenessProbe: null
readinessProbe: null
";
/// The application is a Redis, and the singleton `beat` is a web server.
const CONTAINERS: &str = r#"
          command: [redis-server, --port, "7000", --save, "", --protected-mode, "no", --logfile, "{{ .Values.log }}"]
        - name: beat
          image: cluster.local/tools:1
          command: [httpd, -f, -p, "7001"]
          securityContext: {{ toJson .Values.securityContext }}
      {{- with .Values.volumes }}"#;

/// The charts of all versions of Helm, with the application and the library.
pub(crate) fn charts() -> Result<Vec<Chart>> {
    let charts = Chart::for_each_helm()?;
    for chart in &charts {
        chart.edit("templates/deployment.yaml", |text| {
            text.replace("\n      {{- with .Values.volumes }}", CONTAINERS)
        })?;
        chart.use_library()?;
    }
    Ok(charts)
}

/// The manual's values with all five sidecars. The proxy uses this database.
fn values(database: &str) -> Result<String> {
    let sidecars = block("sidecars:")?
        .replace("gunicorn", "redis-server")
        .replace(
            "redis:6379:1\"]",
            &format!("127.0.0.1:7000:1\"], redis_db: {database}"),
        )
        .replace(
            "s3://my-bucket/shop/prod/{namespace}/dt={date}/{pod}\"}",
            "file:///var/lib/log-sidecar/store/{namespace}/dt={date}/{pod}\"}\n      cut: {age: 1s}",
        );
    Ok(format!(
        "{RESTRICTED}replicaCount: 2\nlog: /var/log/app/redis.log\n{sidecars}"
    ))
}

pub(crate) fn selector(release: &str) -> String {
    format!("app.kubernetes.io/instance={release}")
}

/// Waits until the singleton runs, and fails if it runs twice.
fn only_singleton(pods: &[Pod]) -> Result<&Pod> {
    let running = until("the singleton", || {
        let is_running = |pod: &&Pod| {
            pod.address(7001)
                .is_ok_and(|it| std::net::TcpStream::connect(it).is_ok())
        };
        let running: Vec<&Pod> = pods.iter().filter(is_running).collect();
        ensure!(!running.is_empty(), "it runs nowhere");
        Ok(running)
    })?;
    ensure!(
        running.len() == 1,
        "the singleton runs in {} pods",
        running.len()
    );
    Ok(running[0])
}

/// Checks that the sidecars other than the elector do their work in a pod.
pub(crate) fn sidecars_work(namespace: &Namespace, pod: &Pod, database: &str) -> Result<()> {
    until("the work of the sidecars", || {
        let script = "echo 'orders:1|c' >/dev/udp/127.0.0.1/8125; redis-cli client info";
        let info = namespace.exec(pod, "shop", &["bash", "-c", script])?;
        ensure!(info.contains(&format!(" db={database} ")), "{info}");
        ensure!(pod.get(9102, "/metrics")?.contains("\norders"), "no metric");
        let saved = namespace.exec(pod, "log-sidecar", &["/log-sidecar", "cat"])?;
        ensure!(saved.contains("Ready to accept connections"), "{saved}");
        pod.get(9671, "/readyz").map(drop)
    })
}

fn release_works(namespace: &Namespace, release: &str, database: &str) -> Result<Vec<Pod>> {
    namespace.rolled_out(&format!("deployment/{release}-shop"))?;
    let pods = namespace.ready_pods(&selector(release), 2)?;
    sidecars_work(namespace, &pods[0], database)?;
    only_singleton(&pods)?;
    Ok(pods)
}

pub(crate) fn install(
    namespace: &Namespace,
    chart: &Chart,
    release: &str,
    database: &str,
) -> Result<Vec<Pod>> {
    namespace.install(chart, release, &values(database)?)?;
    release_works(namespace, release, database)
}

#[test]
fn a_release_is_upgraded_rolled_back_and_installed_twice() -> Result<()> {
    for chart in charts()? {
        kubernetes::test(|namespace| {
            install(namespace, &chart, "one", "1")?;
            install(namespace, &chart, "one", "2")?;
            namespace.helm(&chart, &["rollback", "one"])?;
            install(namespace, &chart, "two", "3")?;
            release_works(namespace, "one", "1")?;

            namespace.helm(&chart, &["uninstall", "one"])?;
            let left = namespace.kubectl(&["get", "configmaps,roles", "--output=name"])?;
            ensure!(!left.contains("one-shop"), "{left}");
            release_works(namespace, "two", "3").map(drop)
        })?;
    }
    Ok(())
}

#[test]
fn after_an_upgrade_with_a_mistake_old_pods_can_still_be_replaced() -> Result<()> {
    kubernetes::test(|namespace| {
        let chart = charts()?.pop().context("Helm")?;
        let old = install(namespace, &chart, "one", "1")?;
        namespace.install(&chart, "one", &values("second")?)?;
        namespace.evict(&old[0])?;
        let replacement = until("a replacement", || {
            let is_new = |pod: &Pod| pod.is_ready() && old.iter().all(|it| it.name != pod.name);
            namespace
                .pods(&selector("one"))?
                .into_iter()
                .find(is_new)
                .context("none is ready")
        })?;
        sidecars_work(namespace, &replacement, "1")
    })
}

#[test]
fn a_stateful_set_with_raft_has_a_service_for_its_leader() -> Result<()> {
    kubernetes::test(|namespace| {
        let chart = charts()?.pop().context("Helm")?;
        chart.edit("templates/deployment.yaml", |text| {
            text.replace("kind: Deployment", "kind: StatefulSet")
        })?;
        for ttl in ["10s", "12s"] {
            let elector =
                format!("{{raft: true, exec: beat, service: 7001, config: {{ttl: {ttl}}}}}");
            let values =
                format!("{RESTRICTED}replicaCount: 3\nsidecars: {{leader-elector: {elector}}}");
            namespace.install(&chart, "one", &values)?;
            namespace.rolled_out("statefulset/one-shop")?;
            only_singleton(&namespace.ready_pods(&selector("one"), 3)?)?;
            let service = namespace.service("one-shop-leader", 7001)?;
            until("the leader's Service", || {
                Ok((0..10).try_for_each(|_| std::net::TcpStream::connect(service).map(drop))?)
            })?;
        }
        Ok(())
    })
}
