//! The recipe `kubernetes/metrics/`.

use anyhow::Result;
use e2e::kubernetes::{self, Pod, until};

use super::{edit_config_map, ensure_has, only_pod};

#[test]
fn prometheus_gets_jmx_and_statsd() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/metrics")?;
        let shop = only_pod(namespace, "shop")?;
        let mailer = only_pod(namespace, "mailer")?;
        let prometheus = only_pod(namespace, "prometheus")?;
        for metric in ["shop_orders_placed_total", "mailer_sent_total"] {
            until(&format!("{metric} in Prometheus"), || {
                let response = prometheus.get(9090, &format!("/api/v1/query?query={metric}"))?;
                ensure_has(&response, metric)
            })?;
        }

        let shop = namespace.kill(&shop, "metrics-adapter")?;
        wait_for_metric(&shop, "shop_orders_placed_total")?;

        edit_config_map(
            namespace,
            "metrics-adapter",
            "mapping.yml",
            "name: mailer_${1}",
            "name: mails_${1}",
        )?;
        edit_config_map(
            namespace,
            "metrics-adapter",
            "rules.yml",
            "name: shop_stock",
            "name: shop_goods",
        )?;
        wait_for_metric(&mailer, "mails_sent_total")?;
        wait_for_metric(&shop, "shop_goods")?;

        namespace.scale("deployment/mailer", 2)?;
        namespace.restart("deployment/mailer")?;
        for mailer in namespace.ready_pods("app=mailer", 2)? {
            wait_for_metric(&mailer, "mails_sent_total")?;
        }
        Ok(())
    })
}

fn wait_for_metric(pod: &Pod, metric: &str) -> Result<()> {
    until(&format!("{metric} at {}", pod.name), || {
        ensure_has(&pod.get(9102, "/metrics")?, &format!("\n{metric}"))
    })
}
