//! The figures of the front page and of the charts are those of the benchmark page.

use crate::{images, read};

/// The text between a second-level heading and the next one.
fn section<'a>(page: &'a str, title: &str) -> Option<&'a str> {
    let (_, rest) = page.split_once(&format!("\n## {title}\n"))?;
    rest.split("\n## ").next()
}

/// The rows of the table in a text, without its head.
fn rows(text: &str) -> Vec<Vec<&str>> {
    let lines = text.lines().filter(|line| line.starts_with('|')).skip(2);
    lines
        .map(|line| line.trim_matches('|').split('|').map(str::trim).collect())
        .collect()
}

#[test]
fn the_front_page_has_the_ordinary_results_of_each_image_and_no_other_figure() {
    let benchmarks = read("docs/benchmarks.md");
    let mut expected = Vec::new();
    for image in images() {
        // A new image has no benchmark yet.
        let Some(results) = section(&benchmarks, &image) else {
            continue;
        };
        let rows = rows(results);
        assert!(
            rows.first()
                .is_some_and(|row| row[0].starts_with("ordinary")),
            "docs/benchmarks.md has no ordinary result; run `cargo xtask bench {image}`"
        );
        // The row of a further peer has no figure.
        let ordinary = rows
            .iter()
            .take_while(|row| row[0].starts_with("ordinary") || row[1].is_empty());
        let mut link = format!("[{image}](docs/benchmarks.md#{image})");
        for row in ordinary {
            let (_, verdict) = row[4].rsplit_once(' ').unwrap();
            expected.push([&link, row[1], row[2], row[3], verdict].map(str::to_owned));
            link.clear();
        }
    }

    let readme = read("README.md");
    let performance = section(&readme, "Performance").unwrap();
    assert_eq!(rows(performance), expected);
    for line in performance.lines().filter(|line| !line.starts_with('|')) {
        let has_figure = line.contains(|character: char| character.is_ascii_digit());
        assert!(!has_figure, "a figure outside the table: {line}");
    }
}

#[test]
fn each_chart_has_the_values_of_its_table() {
    let benchmarks = read("docs/benchmarks.md");
    for image in images() {
        let mut ours = "";
        for row in rows(section(&benchmarks, &image).unwrap_or_default()) {
            if !row[2].is_empty() {
                ours = row[2];
            }
            let (_, theirs) = row[3].split_once(": ").unwrap();
            let values = [ours, theirs].map(|cell| cell.split(", of which").next().unwrap());
            let chart = read(&format!("docs/pictures/bench-{image}.svg"));
            assert!(chart.contains(&values.join(" vs ")), "{image}: {values:?}");
        }
    }
}
