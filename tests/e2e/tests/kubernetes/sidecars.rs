//! Checks that each sidecar does its job for the application of [`Shop`].

use std::io::{Read, Write};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, Result, ensure};
use e2e::kubernetes::{Pod, until};
use testing::{http, wait};

use crate::shop::{PORT, Shop};

pub(crate) const ALL: &[Sidecar] = &[
    Sidecar::AmbassadorProxy,
    Sidecar::ContainerInit,
    Sidecar::LeaderElector,
    Sidecar::LogSidecar,
    Sidecar::MetricsAdapter,
];

/// The number of the next order.
static NEXT_ORDER: AtomicU32 = AtomicU32::new(1);

#[derive(Clone, Copy, PartialEq, Eq)]
#[expect(
    clippy::enum_variant_names,
    reason = "the variants have the names of the images"
)]
pub(crate) enum Sidecar {
    AmbassadorProxy,
    ContainerInit,
    LeaderElector,
    LogSidecar,
    MetricsAdapter,
}

// === impl Sidecar ===

impl Sidecar {
    /// The name of the image, of its component and of its container.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::AmbassadorProxy => "ambassador-proxy",
            Self::ContainerInit => "container-init",
            Self::LeaderElector => "leader-elector",
            Self::LogSidecar => "log-sidecar",
            Self::MetricsAdapter => "metrics-adapter",
        }
    }

    /// Checks that the sidecar works in each pod, with the shop's edition of the configuration.
    pub(crate) fn works(self, shop: &Shop, pods: &[Pod]) -> Result<()> {
        let mut each_pod = pods.iter();
        match self {
            Self::AmbassadorProxy => each_pod.try_for_each(|pod| order_reaches_redis(shop, pod)),
            Self::ContainerInit => each_pod.try_for_each(|pod| program_is_watched(shop, pod)),
            Self::LeaderElector => only_leader(shop, pods).map(drop),
            Self::LogSidecar => each_pod.try_for_each(|pod| order_is_saved(shop, pod)),
            Self::MetricsAdapter => each_pod.try_for_each(|pod| order_is_counted(shop, pod)),
        }
        .with_context(|| format!("{} does not do its job", self.name()))
    }

    /// Checks that the running sidecars use edition 2, or request a restart if they cannot reload.
    pub(crate) fn follows_new_configuration(self, shop: &Shop, pods: &[Pod]) -> Result<()> {
        let wait_for_check = |port, value| {
            pods.iter().try_for_each(|pod| {
                let check = r#"mgmt_check_passing{check="configuration",critical="false"}"#;
                wait_for_metric(pod, port, check, value)
            })
        };
        match self {
            Self::AmbassadorProxy => wait_for_check(9621, 1.0)?,
            Self::ContainerInit => return wait_for_check(9671, 0.0),
            Self::LeaderElector => until("the refusal of the old token", || {
                for pod in pods {
                    let response = ask_for_leadership(pod, 1)?;
                    ensure!(response.contains("401"), "the response is {response}");
                }
                Ok(())
            })?,
            Self::LogSidecar => wait_for_check(9641, 1.0)?,
            Self::MetricsAdapter => wait_for_check(9631, 1.0)?,
        }
        self.works(shop, pods)
    }
}

/// Waits until exactly one application sees itself as leader, and the Lease names its pod. Returns that pod.
pub(crate) fn only_leader(shop: &Shop, pods: &[Pod]) -> Result<Pod> {
    until("one leader", || {
        let mut leaders = Vec::new();
        for pod in pods {
            let response = ask_for_leadership(pod, shop.edition)?;
            let json: serde_json::Value = serde_json::from_str(&response).context(response)?;
            if json["isLeader"] == true {
                leaders.push(pod);
            }
        }
        ensure!(leaders.len() == 1, "{} pods lead", leaders.len());

        let field = "--output=jsonpath={.spec.holderIdentity}";
        let holder = shop.namespace.kubectl(&["get", "lease/shop", field])?;
        ensure!(holder == leaders[0].name, "the Lease names {holder:?}");
        Ok(leaders[0].clone())
    })
}

/// Waits until the store has an event of the application once for each log that the edition saves.
pub(crate) fn event_is_saved(shop: &Shop, event: &str) -> Result<()> {
    let database = &shop.namespace.ready_pods("app=database", 1)?[0];
    let logs = &["first", "second"][..shop.edition.into()];
    let expected: Vec<String> = logs.iter().map(|log| format!("{log} {event}")).collect();

    until(&format!("the saved lines {expected:?}"), || {
        let print_store = ["sh", "-c", "find /archive -name '*.gz' | xargs -r zcat"];
        let store = shop.namespace.exec(database, "redis", &print_store)?;
        let mut lines: Vec<&str> = store.lines().filter(|it| it.ends_with(event)).collect();
        lines.sort_unstable();
        ensure!(lines == expected, "the store has {lines:?}");
        Ok(())
    })
}

/// The value of a series such as `up{job="web"}` in `/metrics`.
pub(crate) fn metric(pod: &Pod, port: u16, series: &str) -> Result<f64> {
    let page = pod.get(port, "/metrics")?;
    Ok(page
        .lines()
        .find_map(|line| line.strip_prefix(series)?.strip_prefix(' '))
        .context("the series is missing")?
        .parse()?)
}

pub(crate) fn wait_for_metric(pod: &Pod, port: u16, series: &str, expected: f64) -> Result<()> {
    until(&format!("{series} {expected} in {}", pod.name), || {
        let value = metric(pod, port, series)?;
        ensure!(value == expected, "the value is {value}");
        Ok(())
    })
}

/// Places a new order. Returns its name, and the reply that the application got from Redis.
fn order(pod: &Pod) -> Result<(String, String)> {
    let name = format!("number{}", NEXT_ORDER.fetch_add(1, Ordering::Relaxed));
    let reply = pod.get(PORT, &format!("/cgi-bin/order?{name}"))?;
    Ok((name, reply))
}

fn order_reaches_redis(shop: &Shop, pod: &Pod) -> Result<()> {
    // The Service of Redis may get its endpoint after the pod is ready.
    let name = until("an order that Redis accepts", || {
        let (name, reply) = order(pod)?;
        ensure!(reply.trim() == "OK", "the reply is {reply}");
        Ok(name)
    })?;

    let mut redis = http::connect(shop.namespace.service("database", 6379)?, wait::LONGEST)?;
    let commands = format!("SELECT {}\r\nGET {name}\r\nQUIT\r\n", shop.edition);
    redis.write_all(commands.as_bytes())?;
    let mut replies = String::new();
    redis.read_to_string(&mut replies)?;
    ensure!(replies.contains("paid"), "Redis replied {replies:?}");
    Ok(())
}

fn order_is_saved(shop: &Shop, pod: &Pod) -> Result<()> {
    let (name, _) = order(pod)?;
    event_is_saved(shop, &format!("order {name}"))
}

fn order_is_counted(shop: &Shop, pod: &Pod) -> Result<()> {
    let series = format!(r#"shop_orders_total{{edition="{}"}}"#, shop.edition);
    let previous_count = metric(pod, 9102, &series).unwrap_or(0.0);
    order(pod)?;
    until(&format!("more than {previous_count} of {series}"), || {
        let count = metric(pod, 9102, &series)?;
        ensure!(count > previous_count, "the count is {count}");
        Ok(())
    })
}

fn program_is_watched(shop: &Shop, pod: &Pod) -> Result<()> {
    wait_for_metric(pod, 9671, "shop_edition", shop.edition.into())?;
    until("the processes of the application", || {
        // The shell and its web server. Only their user can count their files.
        let processes = metric(pod, 9671, "container_init_processes")?;
        let files = metric(pod, 9671, "container_init_open_fds")?;
        ensure!(processes >= 2.0, "the sidecar counts {processes}");
        ensure!(files > 0.0, "the sidecar counts no open files");
        Ok(())
    })
}

/// Makes the application query its sidecar for leadership, with the token of an edition.
fn ask_for_leadership(pod: &Pod, edition: u8) -> Result<String> {
    pod.get(
        PORT,
        &format!("/cgi-bin/leader?token-of-the-shop-{edition}"),
    )
}
