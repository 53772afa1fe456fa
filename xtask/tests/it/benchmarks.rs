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
fn each_figure_of_the_front_page_is_an_ordinary_result_of_its_image() {
    let benchmarks = read("docs/benchmarks.md");
    let readme = read("README.md");
    let lines = section(&readme, "Performance").unwrap().trim().lines();
    for line in lines {
        let (_, rest) = line.split_once("(docs/benchmarks.md#").expect(line);
        let (image, sentence) = rest.split_once(')').expect(line);
        let rows = rows(section(&benchmarks, image).expect(line));
        // The row of a further peer has no figure.
        let ordinary = rows
            .iter()
            .take_while(|row| row[0].starts_with("ordinary") || row[1].is_empty());
        let results: Vec<&str> = ordinary
            .flat_map(|row| [row[2], row[3].rsplit(": ").next().unwrap()])
            .collect();

        let words: Vec<&str> = sentence.split(' ').collect();
        let figures: Vec<String> = words
            .array_windows()
            .filter(|[number, _]| number.parse::<f64>().is_ok())
            .map(|[number, unit]| format!("{number} {}", unit.trim_end_matches(['.', ','])))
            .collect();
        assert!(figures.len() >= 2, "{line}");
        for figure in figures {
            assert!(
                results.contains(&figure.as_str()),
                "README.md has {figure} for {image}, but docs/benchmarks.md has {results:?}"
            );
        }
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
