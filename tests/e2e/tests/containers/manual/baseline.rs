//! Follows the quickstarts of the baseline's manual, with today's images.

use anyhow::Result;
use testing::baseline::Manual;

use super::Reader;
use super::page::steps;

/// Follows an image's quickstart, and before its cleanup the guides that continue from it.
fn follow_quickstart(image: &str, guides: &[&str]) -> Result<()> {
    let Some(manual) = Manual::get() else {
        return Ok(());
    };
    let steps_of = |page: &str| steps(&manual.read(&format!("docs/{image}/{page}")));

    let mut all = steps_of("quickstart.md");
    let cleanup = all.pop();
    all.extend(guides.iter().flat_map(|page| steps_of(page)));
    all.extend(cleanup);
    Reader::new()?.take_all(&all)
}

#[test]
fn ambassador_proxy_quickstart() -> Result<()> {
    follow_quickstart("ambassador-proxy", &["how-to.md"])
}

#[test]
fn container_init_quickstart() -> Result<()> {
    follow_quickstart("container-init", &[])
}

#[test]
fn leader_elector_quickstart() -> Result<()> {
    follow_quickstart("leader-elector", &["how-to.md"])
}

#[test]
fn log_sidecar_quickstart() -> Result<()> {
    follow_quickstart("log-sidecar", &["how-to.md"])
}

#[test]
fn metrics_adapter_quickstart() -> Result<()> {
    follow_quickstart("metrics-adapter", &[])
}

#[test]
fn scatter_gather_quickstart() -> Result<()> {
    follow_quickstart("scatter-gather", &["how-to.md"])
}

#[test]
fn workqueue_worker_quickstart() -> Result<()> {
    follow_quickstart("workqueue-worker", &[])
}
