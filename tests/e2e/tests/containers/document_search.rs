//! The application in `compose/document-search/` starts, and each of its seven images does its job.

mod soak;

use std::process::Command;

use anyhow::{Context, Result, ensure};
use e2e::compose::Compose;
use e2e::document_search::{DocumentSearch, SAMPLES, eventually};
use e2e::metrics::value_of;
use testing::http;

#[test]
fn an_upload_is_found_cached_counted_and_archived() -> Result<()> {
    let application = DocumentSearch::start()?;
    use_once(&application).with_context(|| application.compose.logs())
}

#[test]
fn the_command_that_a_demo_prints_selects_the_same_project_and_images() -> Result<()> {
    let file = e2e::root().join("compose/document-search/compose.yml");
    let compose = Compose::of_file(&file, "hint")?.with("LOG_SIDECAR_IMAGE", "log-sidecar:other");

    let mut shell = Command::new("sh");
    shell.current_dir(e2e::root());
    shell.args(["-c", &format!("{} config", compose.hint()?)]);
    let output = shell.output()?;
    assert!(output.status.success(), "{output:?}");
    let pasted = String::from_utf8(output.stdout)?;

    assert!(pasted.contains("image: log-sidecar:other"), "{pasted}");
    assert_eq!(pasted.trim(), compose.run(&["config"])?.trim());
    Ok(())
}

fn check_pod_page(compose: &Compose) -> Result<()> {
    let log = compose.run(&["logs", "pod"])?;
    let (_, rest) = log.rsplit_once("?token=").context("the log has no link")?;
    let bearer = format!("Bearer {}", rest.lines().next().unwrap_or_default());
    for port in [8000, 9600] {
        let address = compose.address("pod", port)?;
        ensure!(http::get(address, "/mgmt/v1/pod")?.status == 401);

        let headers = [("Authorization", bearer.as_str())];
        let overview = http::call(address, "GET", "/mgmt/v1/pod", &headers, "")?.json();
        let count = overview["processes"].as_array().map(Vec::len);
        ensure!(overview["level"] == "ok" && count == Some(5), "{overview}");
    }
    Ok(())
}

fn use_once(application: &DocumentSearch) -> Result<()> {
    let page = eventually("the page", || application.page("/?q=lease"))?;
    ensure!(page.contains("<h1>Document search</h1>"), "{page}");
    application.wait_for_samples()?;
    ensure!(page.contains(r#"href="/mgmt/v1/ui/""#), "{page}");
    eventually("five healthy processes on the pod's page", || {
        check_pod_page(&application.compose)
    })?;

    let id = eventually("an upload", || {
        application.upload("Raft", "A quorum is a majority.")
    })?;
    let ids = [id];
    application.wait_found("quorum", &ids)?;

    eventually("a result from the cache", || {
        let results = application.search("quorum")?;
        ensure!(results.cached && results.are(&ids), "{results:?}");
        Ok(())
    })?;
    eventually("the periodic job to count the document", || {
        let report: serde_json::Value = serde_json::from_str(&application.page("/report")?)?;
        let counts: [usize; 2] = serde_json::from_value(report["shards"].clone())?;
        ensure!(counts.iter().sum::<usize>() == SAMPLES + 1, "{report}");
        ensure!(!counts.contains(&0), "a shard is empty: {report}");
        Ok(())
    })?;
    eventually("the upload in the metrics", || {
        let metrics = application.metrics()?;
        ensure!(value_of(&metrics, "uploads") >= Some(1.0), "{metrics}");
        Ok(())
    })?;
    eventually("the upload in the archive", || {
        let archive = application.archive("web")?;
        ensure!(archive.contains("202 'POST /documents "), "{archive}");
        Ok(())
    })
}
