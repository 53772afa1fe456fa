//! The recipe `kubernetes/scatter-gather/`.

use std::net::SocketAddr;
use std::thread;

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Namespace, until};
use testing::http;

use super::edit_config_map;

const SEARCH: &str = "/search?q=import";

#[test]
fn no_search_fails_during_a_rollout() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/scatter-gather")?;
        for workload in [
            "statefulset/shard-0",
            "statefulset/shard-1",
            "deployment/merge",
        ] {
            namespace.rolled_out(workload)?;
        }
        let roots = namespace.ready_pods("app=scatter-gather", 2)?;
        for root in &roots {
            until("the first response", || root.get(8080, SEARCH))?;
        }
        let service = namespace.service("scatter-gather", 8080)?;

        for workload in [
            "statefulset/shard-1",
            "deployment/merge",
            "deployment/scatter-gather",
        ] {
            search_during_rollout(namespace, service, workload)?;
        }

        let root = namespace.ready_pods("app=scatter-gather", 2)?.remove(0);
        let replicate = ["/scatter-gather", "ctl", "replicate", "3"];
        namespace.exec(&root, "scatter-gather", &replicate)?;
        namespace.ready_pods("app=scatter-gather", 3)?;

        let root = namespace.kill(&root, "scatter-gather")?;
        edit_config_map(
            namespace,
            "routes",
            "routes.yml",
            "path: /first",
            "path: /fastest",
        )?;
        until("the new route", || root.get(8080, "/fastest?q=import"))?;

        namespace.scale("statefulset/shard-1", 0)?;
        namespace.ready_pods("app=shard-1", 0)?;
        ensure!(
            root.get(8080, SEARCH).is_err(),
            "a search needs both shards"
        );
        root.get(8080, "/half?q=import")?;
        namespace.scale("statefulset/shard-1", 1)?;
        until("the shard to be back", || root.get(8080, SEARCH)).map(drop)
    })
}

/// Sends one search after another until the workload is rolled out. Each must succeed.
fn search_during_rollout(namespace: &Namespace, service: SocketAddr, workload: &str) -> Result<()> {
    thread::scope(|scope| {
        let rollout = scope.spawn(|| namespace.restart(workload));
        while !rollout.is_finished() {
            let response = http::get(service, SEARCH)?;
            ensure!(
                response.status == 200,
                "in the rollout of {workload}: {}",
                response.text()
            );
        }
        rollout.join().expect("the rollout does not panic")
    })
}
