//! The demo of `compose/document-search/`: one application with all seven images.

use anyhow::{Result, ensure};
use e2e::document_search::{DocumentSearch, Results, eventually};

use super::{Args, hint, show, step};

/// Titles and texts. All have the word "container", and both shards get some of them.
const DOCUMENTS: [(&str, &str); 6] = [
    (
        "Sidecar",
        "A container that extends the application, for example by saving its logs.",
    ),
    (
        "Ambassador",
        "A container that makes many servers look like one on localhost.",
    ),
    (
        "Adapter",
        "A container that presents the metrics of any application in one format.",
    ),
    (
        "Leader election",
        "One container of a group holds a lease, and another takes over when it fails.",
    ),
    (
        "Work queue",
        "A container turns one file into another, and a queue retries it.",
    ),
    (
        "Scatter/gather",
        "A root container queries all shards at once, and merges their responses.",
    ),
];

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start a document search that uses all seven images.");
    println!("Waiting until the containers of compose/document-search/compose.yml are healthy …");
    let application = DocumentSearch::start()?;
    show(
        &application.compose,
        args.keep,
        || steps(&application),
        || {
            let page = application.compose.address("pod", 8000)?;
            let metrics = application.compose.address("pod", 9102)?;
            Ok(vec![
                ("search page", format!("{page}/?q=container")),
                ("metrics", format!("{metrics}/metrics")),
            ])
        },
    )
}

fn steps(application: &DocumentSearch) -> Result<()> {
    let compose = &application.compose;

    step("Upload six documents. The queue distributes them over two shards.");
    let mut ids = Vec::new();
    for (title, text) in DOCUMENTS {
        ids.push(eventually("an upload", || application.upload(title, text))?);
    }
    print_results(&application.wait_found("container", &ids)?);

    step("Stop a shard. The search still works, and marks its result as incomplete.");
    compose.control("stop", "shard-1")?;
    let partial = eventually("an incomplete result", || {
        let results = application.search("container")?;
        ensure!(!results.complete, "the result is complete");
        Ok(results)
    })?;
    print_results(&partial);

    step("Start the shard again.");
    compose.control("start", "shard-1")?;
    print_results(&application.wait_found("container", &ids)?);

    step("One of two replicas counts the documents of each shard.");
    let report = eventually("a report that covers both shards", || {
        let report = application.page("/report")?;
        ensure!(!report.contains("null"), "a shard is missing: {report}");
        Ok(report)
    })?;
    println!("{report}");
    hint(&format!(
        "{} exec logs /log-sidecar cat --stream report",
        compose.hint()?
    ));
    Ok(())
}

fn print_results(results: &Results) {
    let titles: Vec<&str> = results.hits.iter().map(|hit| hit.title.as_str()).collect();
    println!("complete: {}; {}", results.complete, titles.join(", "));
}
