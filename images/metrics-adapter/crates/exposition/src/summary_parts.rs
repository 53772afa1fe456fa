//! Writes a summary whose counts and sums are two families of plain numbers.

use std::borrow::Borrow;
use std::collections::HashMap;

use super::{Family, Header, Kind, Labels, Page, Value};

impl Page {
    /// Writes the family `NAME_count` or `NAME_sum` of the kind summary. If `families` has the other part with the same
    /// series, the summary `NAME` is written in the place of the counts. Otherwise the part is written without a type.
    pub fn summary_part<F: Borrow<Family>>(&mut self, part: &Family, families: &[F]) {
        let (name, suffix) = part.name.rsplit_once('_').unwrap_or_default();
        let find = |suffix: &str| {
            families.iter().map(Borrow::borrow).find(|family| {
                family.kind == Kind::Summary && family.name.strip_prefix(name) == Some(suffix)
            })
        };
        let series = find("_count").zip(find("_sum")).and_then(pair_up);
        let Some(series) = series else {
            return self.family(&Family {
                kind: Kind::Untyped,
                ..part.clone()
            });
        };
        if suffix != "count" {
            return;
        }

        self.begin(&Header {
            name,
            help: &part.help,
            kind: Kind::Summary,
        });
        for (labels, value) in series {
            self.sample(labels.as_str(), &value);
        }
        self.end();
    }
}

/// Gives each count its sum. Returns `None` unless both families have the same series.
fn pair_up<'a>((counts, sums): (&'a Family, &Family)) -> Option<Vec<(&'a Labels, Value<'static>)>> {
    if counts.samples.len() != sums.samples.len() {
        return None;
    }
    let sums: HashMap<&Labels, f64> = sums
        .samples
        .iter()
        .map(|(labels, sum)| (labels, *sum))
        .collect();

    let mut series = Vec::new();
    for (labels, count) in &counts.samples {
        let value = Value::Summary {
            quantiles: &[],
            sum: *sums.get(labels)?,
            count: *count,
        };
        series.push((labels, value));
    }
    Some(series)
}

#[cfg(test)]
mod tests {
    use crate::{Family, Format, Kind, Labels, Page};

    fn part(name: &str, samples: &[(&str, f64)]) -> Family {
        let sample = |&(gc, value): &(&str, f64)| (Labels::new([("gc", gc)]), value);
        Family {
            name: name.to_owned(),
            help: String::new(),
            kind: Kind::Summary,
            samples: samples.iter().map(sample).collect(),
        }
    }

    fn text(families: &[Family]) -> String {
        let mut page = Page::new(Format::Text);
        for family in families {
            page.summary_part(family, families);
        }
        assert_eq!(page.left_out(), 0);
        String::from_utf8(page.finish()).unwrap()
    }

    #[test]
    fn counts_and_sums_become_one_summary() {
        let counts = part("t_count", &[("a", 1.0), ("b", 2.0)]);
        let sums = part("t_sum", &[("b", 0.2), ("a", 0.1)]);
        assert_eq!(
            text(&[counts, sums]),
            "# TYPE t summary\nt_sum{gc=\"a\"} 0.1\nt_count{gc=\"a\"} 1\n\
             t_sum{gc=\"b\"} 0.2\nt_count{gc=\"b\"} 2\n"
        );
    }

    #[test]
    fn parts_that_do_not_match_keep_their_series_without_a_type() {
        let counts = part("t_count", &[("a", 1.0)]);
        let sums = part("t_sum", &[("b", 0.2)]);
        let only_sums = "# TYPE t_sum untyped\nt_sum{gc=\"b\"} 0.2\n";
        assert_eq!(text(std::slice::from_ref(&sums)), only_sums);
        assert_eq!(
            text(&[counts, sums]),
            format!("# TYPE t_count untyped\nt_count{{gc=\"a\"}} 1\n{only_sums}")
        );
    }
}
