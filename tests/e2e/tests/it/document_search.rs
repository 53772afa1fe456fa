//! The application in `compose/document-search/` starts, and each of its seven images does its job.

mod soak;

use anyhow::{Context, Result, ensure};
use e2e::document_search::{DocumentSearch, eventually};
use e2e::metrics::value_of;

#[test]
fn an_upload_is_found_cached_counted_and_archived() -> Result<()> {
    let application = DocumentSearch::start()?;
    use_once(&application).with_context(|| application.compose.logs())
}

fn use_once(application: &DocumentSearch) -> Result<()> {
    let page = eventually("the page", || application.page("/?q=lease"))?;
    ensure!(page.contains("<h1>Document search</h1>"), "{page}");

    let id = eventually("an upload", || {
        application.upload("Leases", "A lease expires.")
    })?;
    let ids = [id];
    application.wait_found("lease", &ids)?;

    eventually("a result from the cache", || {
        let results = application.search("lease")?;
        ensure!(results.cached && results.are(&ids), "{results:?}");
        Ok(())
    })?;
    eventually("the periodic job to count the document", || {
        let report = application.page("/report")?;
        ensure!(
            report.contains("[1, 0]") || report.contains("[0, 1]"),
            "{report}"
        );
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
