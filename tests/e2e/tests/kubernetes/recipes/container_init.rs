//! The recipe `kubernetes/container-init/`.

use anyhow::Result;
use e2e::kubernetes::{self, Namespace, Pod, until};
use testing::http;

use super::{ensure_has, only_pod};

#[test]
fn redis_keeps_its_data_and_all_programs_have_the_interface() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/container-init")?;
        let web = only_pod(namespace, "web")?;
        ensure_has(
            &http::post(web.address(8000)?, "/visit", "")?.text(),
            "visits: 1",
        )?;

        let bank = only_pod(namespace, "bank")?;
        let dump = ["/init/container-init", "ctl", "threads", "--dump"];
        ensure_has(&namespace.exec(&bank, "bank", &dump)?, "Full thread dump")?;

        let prometheus = only_pod(namespace, "prometheus")?;
        until("the visit in Prometheus", || {
            let response = prometheus.get(9090, "/api/v1/query?query=web_visits_total")?;
            ensure_has(&response, "web_visits_total")
        })?;
        sidecar_sees_prometheus(namespace, &prometheus)?;
        for container in ["container-init", "prometheus"] {
            let prometheus = namespace.kill(&only_pod(namespace, "prometheus")?, container)?;
            sidecar_sees_prometheus(namespace, &prometheus)?;
        }

        namespace.restart("statefulset/redis")?;
        namespace.scale("deployment/web", 2)?;
        namespace.restart("deployment/web")?;
        for web in namespace.ready_pods("app=web", 2)? {
            ensure_has(&web.get(8000, "/")?, "visits: 1")?;
        }
        Ok(())
    })
}

fn sidecar_sees_prometheus(namespace: &Namespace, pod: &Pod) -> Result<()> {
    until("the threads of Prometheus", || {
        let threads = ["/container-init", "ctl", "threads"];
        ensure_has(
            &namespace.exec(pod, "container-init", &threads)?,
            "prometheus",
        )
    })
}
