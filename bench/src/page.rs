//! Formats the short page for users and the page with all other results, and replaces the section of
//! one image in either.

use anyhow::{Context, Result};

use crate::comparison::Case;
use crate::headline::Headline;
use crate::origin::Origin;
use crate::report::Report;
use crate::table::{Table, number};
use crate::{IMAGES, Image};

const SHORT_INTRODUCTION: &str = "\
# Benchmarks

Each image and a peer do the same work on the same machine, in alternating rounds.
Each table begins with the ordinary cases, the best ratio and the worst one. Another page has [all other results and the methods](../bench/results.md).

Figures are medians. The ratio divides the image's figure by the peer's in each round, so that changes of the machine's speed cancel out.
Parentheses give the range of the ratio, without the highest and the lowest 10 % of the rounds. A range that includes 1, or a difference below 3 %, is a tie. One MB is 1,000,000 bytes.

Ratios of memory compare resident memory. Its private part excludes mapped files such as the binary, which the pods of a node share.

**Docker's health check costs more than an idle container.** Under Docker 20.10 and runc 1.1.5, one check took 49 ms of CPU time, and one of an empty program 46 ms. Every 5 seconds, that is 35 CPU seconds per hour, whereas an idle image uses 0.5 to 1.3. You can [lengthen the interval](operate/status.md#health-checks).

**These replaced tools were not measured:** the Kubernetes leader-elector, dumb-init and catatonit.
";

const FULL_INTRODUCTION: &str = "\
# More benchmark results

[Benchmarks](../docs/benchmarks.md) has the ordinary, best and worst cases of the same runs, with commit and hardware, and explains the figures.
";

/// The short page before any image is measured.
pub(crate) fn empty_short_page(origin: &Origin) -> String {
    empty_page(format!(
        "{SHORT_INTRODUCTION}\n- Command: `cargo xtask bench [IMAGE]`, which writes this page\n{}",
        origin.list("")
    ))
}

/// The page with all other results before any image is measured.
pub(crate) fn empty_full_page() -> String {
    empty_page(FULL_INTRODUCTION.to_owned())
}

fn empty_page(head: String) -> String {
    let mut text = head;
    for image in IMAGES {
        let name = image.name;
        text += &format!("\n## {name}\n\nNot measured. Run `cargo xtask bench {name}`.\n");
    }
    text
}

/// Path of an image's plot, relative to the short page.
pub(crate) fn plot_path(image: &str) -> String {
    format!("pictures/bench-{image}.svg")
}

/// The text below an image's heading on the short page.
pub(crate) fn short_section(image: &Image, headlines: &[Headline<'_>], report: &Report) -> String {
    let name = image.name;
    let mut table = Table::new(&["case", "figure", name, "peer", "ratio"]);
    let mut above = None;
    for headline in headlines {
        let role = headline.role.clone();
        table.row([role].into_iter().chain(headline.comparison.cells(above)));
        above = Some(headline.comparison);
    }

    let mut text = format!(
        "\n![Chart of the ratios for {name}]({})\n\n{}\n{}\n\n",
        plot_path(name),
        table.markdown(),
        image.method
    );
    text += report.skipped();
    if let Some(size) = report.median(Case::SIZE) {
        text += &format!("Size of the binary: {} MB.\n", number(size));
    }
    text
}

/// The text below an image's heading on the other page: all that the short page lacks.
pub(crate) fn full_section(image: &Image, headlines: &[Headline<'_>], report: &Report) -> String {
    let mut on_short_page = vec![Case::SIZE];
    for headline in headlines {
        on_short_page.push(&headline.comparison.case.label);
    }
    report.markdown(image.name, &on_short_page)
}

/// Says how a run differs from the one that the head of the short page describes, if it does.
pub(crate) fn separate_run(page: &str, origin: &Origin) -> String {
    let head = page.split("\n## ").next().unwrap_or_default();
    let mut differences = origin.list(head);
    if !differences.is_empty() {
        differences.insert_str(0, "\nThis image was measured in a separate run:\n\n");
    }
    differences
}

/// Replaces the text below an image's heading.
pub(crate) fn replace_section(page: &str, image: &str, section: &str) -> Result<String> {
    let heading = format!("\n## {image}\n");
    let (before, rest) = page.split_once(&heading).with_context(|| {
        format!("the heading \"## {image}\" is missing; `cargo xtask bench` writes a new page")
    })?;
    let after = rest.find("\n## ").map_or("", |next| &rest[next..]);
    Ok([before, &heading, section, after].concat())
}

#[cfg(test)]
mod tests {
    use super::{empty_short_page, replace_section, separate_run, short_section};
    use crate::comparison::Case;
    use crate::origin::Origin;
    use crate::report::Report;
    use crate::report::tests::results;
    use crate::{Image, container_init, headline};

    fn origin() -> Origin {
        Origin {
            commit: "`abc`".to_owned(),
            date: "2026-01-31".to_owned(),
            hardware: "2 cores".to_owned(),
            versions: vec!["tini 0.19.0".to_owned()],
        }
    }

    #[test]
    fn short_section_has_three_cases_and_no_goals() {
        let mut report = Report::default();
        for (case, values) in [
            (Case::cost("Memory", "MB").goal(1.0), &[6.0, 1.5][..]),
            (Case::cost("Start", "ms"), &[4.0, 3.2]),
            (Case::cost("Stop", "ms"), &[3.0, 2.0]),
            (Case::rate("Output", "MB/s"), &[1010.0, 1000.0]),
            (Case::cost(Case::SIZE, "MB"), &[5.9]),
        ] {
            report.record(case, &results(values), "value");
        }
        report.skip("dumb-init", "--dumb-init PATH", "It was a tie.");
        let image = Image {
            method: "Both start `echo`.",
            ..container_init::IMAGE
        };
        let headlines = headline::choose(&report.comparisons, "Start").unwrap();

        let expected = "
![Chart of the ratios for container-init](pictures/bench-container-init.svg)

| case     | figure | container-init | peer             | ratio       |
| -------- | ------ | -------------- | ---------------- | ----------- |
| ordinary | Start  | 4.00 ms        | tini: 3.20 ms    | 1.25, worse |
| best     | Output | 1,010 MB/s     | tini: 1,000 MB/s | 1.01, tie   |
| worst    | Memory | 6.00 MB        | tini: 1.50 MB    | 4.00, worse |

Both start `echo`.

**dumb-init was skipped:** it needs `--dumb-init PATH`. It was a tie.

Size of the binary: 5.90 MB.
";
        assert_eq!(short_section(&image, &headlines, &report), expected);
    }

    #[test]
    fn section_replaces_only_itself() {
        let empty = empty_short_page(&origin());
        for image in ["ambassador-proxy", "log-sidecar", "workqueue-worker"] {
            let first = replace_section(&empty, image, "\n### One\n").unwrap();
            let second = replace_section(&first, image, "\nTwo\n").unwrap();
            let placeholder = format!("Not measured. Run `cargo xtask bench {image}`.");
            assert_eq!(second, empty.replace(&placeholder, "Two"));
        }
    }

    #[test]
    fn section_of_another_run_states_what_differs() {
        let later = Origin {
            commit: "`abc`, with changed sources".to_owned(),
            hardware: "8 cores".to_owned(),
            ..origin()
        };
        let empty = empty_short_page(&origin());
        assert_eq!(separate_run(&empty, &origin()), "");

        let expected = "
This image was measured in a separate run:

- Commit: `abc`, with changed sources
- Hardware: 8 cores
";
        assert_eq!(separate_run(&empty, &later), expected);
    }
}
