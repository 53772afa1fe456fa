//! Merges the program's metrics with those of container-init. Both are in Prometheus' text format.
//!
//! The program's series keep their names and labels. Where we have a metric of the same name, such as
//! `process_cpu_seconds_total`, they get the label `source="child"`. Timestamps are removed, and so are the series
//! `…_created` in which client libraries report when a counter, a histogram or a summary was created.

use std::collections::HashMap;

use anyhow::bail;
use metrics_text::Line;

/// The endings of the series that belong to a histogram or a summary.
const ENDINGS: [&str; 3] = ["_bucket", "_sum", "_count"];

/// A metric with its series.
#[derive(Default)]
struct Family<'p> {
    name: &'p str,
    help: Option<&'p str>,
    kind: Option<&'p str>,
    samples: Vec<Sample<'p>>,
}

struct Sample<'p> {
    name: &'p str,
    /// The text between the braces.
    labels: &'p str,
    value: &'p str,
    /// Whether the series gets the label `source`.
    is_marked: bool,
}

/// The metrics of a `/metrics` response, in their order.
#[derive(Default)]
struct Exposition<'p> {
    families: Vec<Family<'p>>,
    positions: HashMap<&'p str, usize>,
}

/// Returns the merged metrics in the text format.
///
/// # Errors
/// The program's metrics have an invalid line, which would make Prometheus reject the whole scrape.
pub(super) fn join(ours: &str, program: &str) -> anyhow::Result<String> {
    let mut exposition = Exposition::parse(ours)?;
    let mut program = Exposition::parse(program.trim_start_matches('\u{feff}'))?;
    program.remove_creation_times();
    for mut family in program.families {
        let Some(position) = exposition.positions.get(family.name) else {
            exposition.families.push(family);
            continue;
        };
        let own = &mut exposition.families[*position];
        // The series of a histogram or a summary would not fit below the type of our metric.
        family.samples.retain(|sample| sample.name == own.name);
        for sample in family.samples {
            own.samples.push(Sample {
                is_marked: true,
                ..sample
            });
        }
    }
    Ok(exposition.text())
}

impl<'p> Exposition<'p> {
    fn parse(text: &'p str) -> anyhow::Result<Self> {
        let mut exposition = Self::default();
        for (number, line) in (1..).zip(text.lines()) {
            match Line::parse(line) {
                Ok(Line::Sample(sample)) if !sample.name.is_empty() => {
                    let name = exposition.family_of(sample.name);
                    exposition.family(name).samples.push(Sample {
                        name: sample.name,
                        labels: sample.labels,
                        value: sample.written_value,
                        is_marked: false,
                    });
                }
                Ok(Line::Sample(_)) | Err(_) => {
                    bail!("line {number} is not in Prometheus' text format")
                }
                Ok(Line::Help(name, help)) => {
                    exposition.family(name).help = Some(help).filter(|it| !it.is_empty())
                }
                Ok(Line::Type(name, kind @ ("counter" | "gauge" | "histogram" | "summary"))) => {
                    exposition.family(name).kind = Some(kind)
                }
                Ok(Line::Type(..) | Line::Other) => {}
            }
        }
        Ok(exposition)
    }

    /// Removes the series with the creation time of another metric. The text format has them as metrics of their own,
    /// which `OpenMetrics` forbids.
    fn remove_creation_times(&mut self) {
        for position in 0..self.families.len() {
            let Some(stem) = self.families[position].name.strip_suffix("_created") else {
                continue;
            };
            let is_of_counter = self.kind(&format!("{stem}_total")) == Some("counter");
            if is_of_counter || matches!(self.kind(stem), Some("histogram" | "summary")) {
                self.families[position].samples.clear();
            }
        }
    }

    fn kind(&self, name: &str) -> Option<&'p str> {
        self.families[*self.positions.get(name)?].kind
    }

    /// The name of the metric to which a series belongs.
    fn family_of(&self, series: &'p str) -> &'p str {
        let has_parts = |name: &&str| matches!(self.kind(name), Some("histogram" | "summary"));
        ENDINGS
            .iter()
            .filter_map(|ending| series.strip_suffix(ending))
            .find(has_parts)
            .unwrap_or(series)
    }

    fn family(&mut self, name: &'p str) -> &mut Family<'p> {
        let position = *self.positions.entry(name).or_insert_with(|| {
            self.families.push(Family {
                name,
                ..Family::default()
            });
            self.families.len() - 1
        });
        &mut self.families[position]
    }

    fn text(&self) -> String {
        let mut text = String::new();
        for family in self.families.iter().filter(|it| !it.samples.is_empty()) {
            if let Some(help) = family.help {
                text.extend(["# HELP ", family.name, " ", help, "\n"]);
            }
            let kind = family.kind.unwrap_or("untyped");
            text.extend(["# TYPE ", family.name, " ", kind, "\n"]);
            for sample in &family.samples {
                text.push_str(sample.name);
                match (sample.labels, sample.is_marked) {
                    ("", false) => {}
                    ("", true) => text.push_str("{source=\"child\"}"),
                    (labels, true) if !has_source(labels) => {
                        text.extend(["{source=\"child\",", labels, "}"])
                    }
                    (labels, _) => text.extend(["{", labels, "}"]),
                }
                text.extend([" ", sample.value, "\n"]);
            }
        }
        text
    }
}

fn has_source(labels: &str) -> bool {
    labels.starts_with("source=") || labels.contains("\",source=\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    const OURS: &str =
        "# HELP process_open_fds Ours\n# TYPE process_open_fds gauge\nprocess_open_fds 9\n";

    #[test]
    fn only_series_with_our_names_get_a_label() {
        let program = "\u{feff}# TYPE took histogram\r\ntook_bucket{le=\"+Inf\",} 2 1700000000\r\ntook_sum 0.5\r\n\
                       # HELP process_open_fds Theirs\nprocess_open_fds 40\n\nodd{text=\"a\\\"} b\"} NaN\n# EOF\n";
        let expected = "process_open_fds{source=\"child\"} 40\n# TYPE took histogram\ntook_bucket{le=\"+Inf\"} 2\n\
                        took_sum 0.5\n# TYPE odd untyped\nodd{text=\"a\\\"} b\"} NaN\n";
        assert_eq!(join(OURS, program).unwrap(), format!("{OURS}{expected}"));
    }

    #[test]
    fn a_page_that_is_not_metrics_is_refused() {
        let error = join(OURS, "up 1\n<html> 5\n").unwrap_err();
        assert_eq!(
            error.to_string(),
            "line 2 is not in Prometheus' text format"
        );
    }

    #[test]
    fn damaged_pages_never_give_a_page_that_cannot_be_read() {
        let exposition = "# HELP a_b é\n# TYPE a summary\na{q=\"0.5\",t=\"\\\"}\"} 1\na_sum 2e3 5\nprocess_open_fds{a=\"b\"} 1\n";
        let mut rng = testing::Rng::from_environment();
        for _ in 0..5000 {
            let mut characters: Vec<char> = exposition.chars().collect();
            for _ in 0..3 {
                let position = rng.below(characters.len());
                characters[position] = *rng.pick(&['{', '}', '"', '\\', ' ', '\n', '#', 'é', '1']);
            }
            if let Ok(merged) = join(OURS, &String::from_iter(characters)) {
                assert!(Exposition::parse(&merged).is_ok(), "{merged}");
            }
        }
    }
}
