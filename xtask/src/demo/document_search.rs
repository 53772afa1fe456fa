//! The demo of `compose/document-search/`: one application with all seven images.

use anyhow::{Result, ensure};
use e2e::document_search::{DocumentSearch, Results, eventually};

use super::{Args, hint, show, step};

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

    step("Search the sample documents, which the queue distributes over two shards.");
    let samples = application.wait_for_samples()?;
    print_results(&samples);

    step("Upload another document.");
    let mut ids: Vec<String> = samples.hits.into_iter().map(|hit| hit.id).collect();
    ids.push(eventually("an upload", || {
        application.upload("Init", "PID 1 of a container forwards signals.")
    })?);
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
