//! `workqueue-worker scale` and `ctl replicate` change workloads through the real API server.

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, until};

#[test]
fn workers_are_added_for_waiting_items_and_removed_afterwards() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply(format!("{}/scale", crate::WORKLOADS))?;
        let queue = &namespace.ready_pods("app=workqueue-worker", 1)?[0];
        let worker = &namespace.ready_pods("app=worker", 1)?[0];

        let submit = "cd /tools && mkdir in && for name in a b c; do echo $name >in/$name; done \
                      && ./workqueue-worker submit --run naps in";
        namespace.exec(worker, "worker", &["sh", "-c", submit])?;
        namespace.ready_pods("app=worker", 3)?;

        let cancel = ["/workqueue-worker", "cancel", "--run", "naps"];
        namespace.exec(queue, "workqueue-worker", &cancel)?;
        namespace.ready_pods("app=worker", 1)?;
        Ok(())
    })
}

#[test]
fn replicate_scales_a_workload_unless_an_autoscaler_controls_it() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply(format!("{}/replicate", crate::WORKLOADS))?;
        let pod = &namespace.ready_pods("app=adapter", 1)?[0];
        let replicate = |count| {
            let command = ["/metrics-adapter", "ctl", "replicate", count];
            namespace.exec(pod, "adapter", &command)
        };

        replicate("3")?;
        namespace.ready_pods("app=adapter", 3)?;

        namespace.kubectl(&["autoscale", "statefulset/adapter", "--max=5"])?;
        let refusal = replicate("1").expect_err("an autoscaler controls the StatefulSet");
        let refusal = refusal.to_string();
        ensure!(refusal.contains("the autoscaler adapter"), "{refusal}");

        namespace.kubectl(&["delete", "hpa/adapter"])?;
        replicate("1")?;
        namespace.ready_pods("app=adapter", 1)?;

        namespace.kubectl(&["delete", "rolebinding/adapter"])?;
        until("an error that names the missing permission", || {
            let response = replicate("1").unwrap_or_else(|refusal| refusal.to_string());
            ensure!(response.contains("statefulsets/scale"), "{response}");
            Ok(())
        })
    })
}
