//! Follows "A singleton" of docs/helm.md through an upgrade, a hung leader and a version that crashes.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use e2e::helm::{Chart, block};
use e2e::kubernetes::{self, Namespace, Pod, until};

use crate::helm::{RESTRICTED, selector};

/// A web server that needs some time to start. The namespace marks its process on the node.
const COMMAND: &str = r#"command:
            - sh
            - -c
            - >-
              sleep 2; [ {{ .Values.version }} != crashing ] || exit 1; echo {{ .Values.version }} > /dev/shm/index.html;
              httpd -f -p 8000 -h /dev/shm -r singleton-{{ .Release.Namespace }} & echo $! > /dev/shm/pid; wait
          imagePullPolicy:"#;
const COMMAND_PROBE: &str = "{httpGet: null, periodSeconds: 3, timeoutSeconds: 3, \
    exec: {command: [bash, -c, 'exec 3<>/dev/tcp/127.0.0.1/8000 && printf \"GET / HTTP/1.0\\n\\n\" >&3 && read -t 2 <&3']}}";

/// The number of containers on the node in which the web server runs.
fn running_copies(namespace: &str) -> usize {
    let mark = format!("-r\0singleton-{namespace}\0");
    let processes = fs::read_dir("/proc")
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let servers = processes.filter(|path| {
        fs::read(path.join("cmdline")).is_ok_and(|it| it.ends_with(mark.as_bytes()))
    });
    servers
        .flat_map(|path| fs::read_link(path.join("ns/mnt")))
        .collect::<std::collections::BTreeSet<_>>()
        .len()
}

/// Waits until both Services serve this version, and returns the leader.
fn leader(namespace: &Namespace, version: &str) -> Result<Pod> {
    until("the leader", || {
        for name in ["one-shop-leader", "one-shop"] {
            let service = namespace.service(name, 8000)?;
            for _ in 0..10 {
                let text = testing::http::get(service, "/")?.text();
                ensure!(text.trim() == version, "another version");
            }
        }
        namespace
            .pods("container-patterns/leader=true")?
            .pop()
            .context("no pod has the label")
    })
}

fn live_through_rollouts(namespace: &Namespace, chart: &Chart, values: &str) -> Result<()> {
    let upgrade = |version: &str| {
        namespace.load_images(&chart.template("one", &format!("{values}version: {version}"))?)?;
        namespace.helm(
            chart,
            &[
                "upgrade",
                "--install",
                "--atomic",
                "--timeout=90s",
                "one",
                "shop",
                "--values=values.yaml",
            ],
        )
    };
    for version in ["first", "second"] {
        upgrade(version)?;
        leader(namespace, version)?;
    }
    for pod in namespace.ready_pods(&selector("one"), 2)? {
        ensure!(
            pod.container("shop")?["restartCount"] == 0,
            "{} was restarted",
            pod.name
        );
    }

    let hung = leader(namespace, "second")?;
    namespace.exec(
        &hung,
        "shop",
        &["sh", "-c", "kill -STOP $(cat /dev/shm/pid)"],
    )?;
    until("another leader", || {
        namespace
            .pods("container-patterns/leader=true")?
            .into_iter()
            .find(|pod| pod.name != hung.name)
            .context("the hung one leads")
    })?;
    leader(namespace, "second")?;

    let error = upgrade("crashing")
        .err()
        .context("the upgrade to a version that crashes has succeeded")?;
    ensure!(
        error.to_string().contains("has been rolled back"),
        "{error}"
    );
    leader(namespace, "second").map(drop)
}

fn check(chart: &Chart, values: &str) -> Result<()> {
    let strategy = format!("\nspec:\n  {}", block("strategy:")?);
    chart.edit("templates/deployment.yaml", |text| {
        text.replace("imagePullPolicy:", COMMAND)
            .replace("\nspec:\n", &strategy)
    })?;
    let selector = block("  selector:")?;
    chart.edit("templates/service.yaml", |text| {
        text.replace("  selector:\n", &selector)
    })?;
    chart.use_library()?;
    let (restricted, _) = RESTRICTED.split_once("livenessProbe").context("probes")?;
    let values = format!("{restricted}service: {{port: 8000}}\n{values}");

    kubernetes::test(|namespace| {
        let name = namespace.name().to_owned();
        let is_over = std::sync::Arc::new(AtomicBool::new(false));
        let should_end = is_over.clone();
        let watcher = std::thread::spawn(move || {
            let mut most = 0;
            while !should_end.load(Relaxed) {
                most = most.max(running_copies(&name));
                #[expect(clippy::disallowed_methods, reason = "paces the samples")]
                std::thread::sleep(Duration::from_millis(100));
            }
            most
        });
        let result = live_through_rollouts(namespace, chart, &values);
        is_over.store(true, Relaxed);
        let most = watcher.join().ok().context("the watcher has failed")?;
        result?;
        ensure!(most == 1, "the singleton ran {most} times at once");
        Ok(())
    })
}

#[test]
fn a_running_release_of_helm_4_changes_to_recreate() -> Result<()> {
    let chart = Chart::for_each_helm()?.pop().context("Helm")?;
    let strategy = format!("\nspec:\n  {}", block("strategy:")?);
    let upgrade = block("helm upgrade")?.replace("RELEASE CHART", "one shop");
    let upgrade: Vec<&str> = upgrade.split_whitespace().skip(1).collect();
    kubernetes::test(|namespace| {
        namespace.helm(&chart, &["install", "one", "shop", "--set=replicaCount=0"])?;
        chart.edit("templates/deployment.yaml", |text| {
            text.replace("\nspec:\n", &strategy)
        })?;
        namespace.helm(&chart, &upgrade)?;
        namespace.helm(&chart, &["upgrade", "one", "shop"])?;

        let query = "--output=jsonpath={.spec.strategy.type}";
        let applied = namespace.kubectl(&["get", "deployment/one-shop", query])?;
        ensure!(applied.trim() == "Recreate", "{applied}");
        Ok(())
    })
}

#[test]
fn with_the_probes_of_helm_create() -> Result<()> {
    check(
        Chart::for_each_helm()?.first().context("Helm")?,
        &block("replicaCount:")?,
    )
}

#[test]
fn with_probes_that_run_a_command() -> Result<()> {
    let sidecars = block("replicaCount:")?;
    check(
        Chart::for_each_helm()?.last().context("Helm")?,
        &format!("{sidecars}livenessProbe: {COMMAND_PROBE}\nreadinessProbe: {COMMAND_PROBE}\n"),
    )
}
