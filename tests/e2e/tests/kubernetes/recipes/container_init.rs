//! The recipe `kubernetes/container-init/`.

use anyhow::Result;
use e2e::kubernetes::{self, Namespace, Pod, until};
use testing::http;

use super::{ensure_has, only_pod};

/// Only root and the process's own user may read the log.
fn log_through_port_forward(namespace: &Namespace, pod: &Pod) -> Result<String> {
    let script = format!(
        r#"cd "$(dirname "$0")"
           kubectl "$@" port-forward {} :9672 > forward.log 2>&1 &
           trap 'kill $!' EXIT
           timeout 30 sh -c 'until grep -q Forwarding forward.log; do sleep 0.1; done'
           curl -sSf --noproxy '*' "$(grep -o -m1 '127.0.0.1:[0-9]*' forward.log)/mgmt/v1/logs""#,
        pod.name
    );
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("forward.sh");
    std::fs::write(&path, script)?;
    namespace.run_script(&path.to_string_lossy())
}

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
        let log = log_through_port_forward(namespace, &bank)?;
        ensure_has(&log, "admin request handled")?;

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
