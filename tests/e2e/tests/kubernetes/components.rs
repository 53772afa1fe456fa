//! Tests each component on a workload that was not written for it, through restarts, rollouts and reconfiguration.

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, until};

use crate::shop::{Kind, PORT, SELECTOR, Shop};
use crate::sidecars::{self, Sidecar, event_is_saved};

#[test]
fn ambassador_proxy_on_a_deployment() -> Result<()> {
    check_operations(Kind::Deployment, &[Sidecar::AmbassadorProxy])
}

#[test]
fn container_init_on_a_deployment() -> Result<()> {
    check_operations(Kind::Deployment, &[Sidecar::ContainerInit])
}

#[test]
fn leader_elector_on_a_deployment() -> Result<()> {
    check_operations(Kind::Deployment, &[Sidecar::LeaderElector])
}

#[test]
fn log_sidecar_on_a_deployment() -> Result<()> {
    check_operations(Kind::Deployment, &[Sidecar::LogSidecar])
}

#[test]
fn metrics_adapter_on_a_deployment() -> Result<()> {
    check_operations(Kind::Deployment, &[Sidecar::MetricsAdapter])
}

#[test]
fn all_on_a_stateful_set() -> Result<()> {
    check_operations(Kind::StatefulSet, sidecars::ALL)
}

#[test]
fn all_on_a_job_which_completes_without_a_loss() -> Result<()> {
    kubernetes::test(|namespace| {
        let shop = Shop::new(namespace, Kind::Job, sidecars::ALL);
        let pods = start(&shop)?;
        kill_sidecars(&shop, &pods[0])?;

        // The application exits before it responds.
        let _ = pods[0].get(PORT, "/cgi-bin/close");
        let pod = completed_pod(namespace, "shop")?;
        event_is_saved(&shop, &format!("closed {}", pod.uid()))?;
        for container in pod.containers() {
            let end = &container["state"]["terminated"];
            ensure!(
                end["exitCode"] == 0 && end["message"].is_null(),
                "{container}"
            );
        }
        Ok(())
    })
}

#[test]
fn a_job_whose_logs_are_lost_has_a_termination_message() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply(format!("{}/lost-logs", crate::WORKLOADS))?;

        for (job, exit_code) in [("hasty", 137), ("patient", 3)] {
            let pod = completed_pod(namespace, job)?;
            let end = &pod.container("log-sidecar")?["state"]["terminated"];
            let message = end["message"].as_str().unwrap_or_default();
            let is_loss = message.starts_with("log-sidecar: 10 bytes of logs are not saved");
            ensure!(is_loss && end["exitCode"] == exit_code, "{job}: {end}");
        }
        Ok(())
    })
}

/// Applies the manifests, and checks that the components work and have changed nothing else.
pub(crate) fn start(shop: &Shop) -> Result<Vec<Pod>> {
    let pods = shop.apply()?;
    let account = &pods[0].object["spec"]["serviceAccountName"];
    ensure!(account == "shop", "the pod has the account {account}");
    let database = shop.namespace.pods("app=database")?;
    let has_sidecar = database[0].containers().count() > 1;
    ensure!(!has_sidecar, "a workload without a label has a sidecar");

    all_work(shop, &pods)?;
    Ok(pods)
}

/// Kills all sidecars of a pod at once, and checks that they work again beside the same application.
pub(crate) fn kill_sidecars(shop: &Shop, pod: &Pod) -> Result<()> {
    std::thread::scope(|scope| {
        let kill = |sidecar: &Sidecar| {
            let name = sidecar.name();
            scope.spawn(move || shop.namespace.kill(pod, name))
        };
        let kills: Vec<_> = shop.sidecars.iter().map(kill).collect();
        kills
            .into_iter()
            .try_for_each(|kill| kill.join().expect("a kill does not panic").map(drop))
    })?;

    let pods = shop.pods()?;
    for pod in &pods {
        let application = pod.container("shop")?;
        ensure!(application["restartCount"] == 0, "{application}");
    }
    all_work(shop, &pods)
}

/// Replaces all pods, and checks that the new sidecars work and that the old ones have saved the last lines.
pub(crate) fn roll_out(shop: &Shop) -> Result<()> {
    let old_pods = shop.pods()?;
    shop.namespace.restart(shop.workload())?;
    all_work(shop, &shop.pods()?)?;

    if shop.sidecars.contains(&Sidecar::LogSidecar) {
        for pod in old_pods {
            event_is_saved(shop, &format!("closed {}", pod.uid()))?;
        }
    }
    Ok(())
}

fn check_operations(kind: Kind, sidecars: &[Sidecar]) -> Result<()> {
    kubernetes::test(|namespace| {
        let mut shop = Shop::new(namespace, kind, sidecars);
        let pods = start(&shop)?;
        kill_sidecars(&shop, &pods[0])?;
        replace_configuration(&mut shop)?;
        roll_out(&shop)?;

        for replicas in [3, 1] {
            namespace.scale(shop.workload(), replicas)?;
            all_work(&shop, &namespace.ready_pods(SELECTOR, replicas)?)?;
        }
        Ok(())
    })
}

/// Replaces the ConfigMaps and Secrets, and checks that the sidecars follow without a restart.
fn replace_configuration(shop: &mut Shop) -> Result<()> {
    let container_ids = |pods: &[Pod]| -> Vec<String> {
        pods.iter()
            .flat_map(Pod::containers)
            .map(|it| it["containerID"].to_string())
            .collect()
    };
    let previous_ids = container_ids(&shop.pods()?);

    shop.edition = 2;
    let pods = shop.apply()?;
    for sidecar in shop.sidecars {
        sidecar.follows_new_configuration(shop, &pods)?;
    }

    let ids = container_ids(&shop.pods()?);
    ensure!(ids == previous_ids, "a container was restarted");
    Ok(())
}

fn all_work(shop: &Shop, pods: &[Pod]) -> Result<()> {
    shop.sidecars
        .iter()
        .try_for_each(|sidecar| sidecar.works(shop, pods))
}

/// Waits until a Job is complete, and returns its pod.
fn completed_pod(namespace: &Namespace, job: &str) -> Result<Pod> {
    until(&format!("the end of the Job {job}"), || {
        let mut pods = namespace.pods(&format!("job-name={job}"))?;
        ensure!(pods.len() == 1, "the Job has {} pods", pods.len());
        let phase = &pods[0].object["status"]["phase"];
        ensure!(phase == "Succeeded", "its pod is {phase}");
        Ok(pods.remove(0))
    })
}
