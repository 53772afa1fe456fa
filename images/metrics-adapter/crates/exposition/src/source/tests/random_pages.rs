//! Merges pages with wrong, missing and conflicting types, and compares the result with the generated samples.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;

use super::parse;
use crate::{Family, Format, Kind, Labels, Page, read};

/// Headers, single samples and complete series. `@` stands for the value.
const PAGE: &str = concat!(
    "(# TYPE x(|||_total|_sum|_count|_created|_info) (counter|gauge|histogram|summary|info|stateset|gaugehistogram|untyped)\n",
    "|# TYPE x (histogram|summary)\n",
    r#"|x(|_total|_total_total|_sum|_count|_created|_bucket|_info|_gsum)\{(z="[12]",)?(le="(0\.5|\+Inf|no)",)?(quantile="0\.5",)?(a="1",)?\} @\n"#,
    r#"|x_bucket\{z="1",le="0\.5"\} @\nx_bucket\{z="1",le="\+Inf"\} @\nx_sum\{z="1"\} @\nx_count\{z="1"\} @\n"#,
    r#"|x\{quantile="0\.5"\} @\nx_sum\{\} @\nx_count\{\} @\n){0,6}"#
);

/// A name with its labels.
type Series = (String, BTreeSet<String>);

fn samples_of_text(text: &str) -> Vec<(Series, f64)> {
    let sample = |line: &str| {
        let (name, rest) = line.split_once('{')?;
        let (labels, value) = rest.split_once("} ")?;
        let labels = labels.split_terminator(',').map(str::to_owned).collect();
        Some(((name.to_owned(), labels), value.parse().unwrap()))
    };
    text.lines().filter_map(sample).collect()
}

fn samples_of_protobuf(page: &[u8]) -> Vec<(Series, f64)> {
    let families = read::page(Format::Protobuf, page).unwrap();
    let sample = |sample: read::Sample| {
        let labels = sample
            .labels
            .iter()
            .map(|(name, value)| format!("{name}={value:?}"));
        ((sample.name, labels.collect()), sample.value)
    };
    families
        .into_iter()
        .flat_map(|it| it.samples)
        .map(sample)
        .collect()
}

/// No name belongs to two families, and each sample follows the header of its own.
fn assert_families_are_separate(text: &str, format: Format) {
    let mut taken = BTreeSet::new();
    let mut allowed = BTreeSet::new();
    for line in text.lines().filter(|line| *line != "# EOF") {
        let Some(header) = line.strip_prefix("# TYPE ") else {
            assert!(allowed.contains(line.split('{').next().unwrap()), "{text}");
            continue;
        };
        let (name, r#type) = header.split_once(' ').unwrap();
        let suffixes = match (r#type, format) {
            ("counter", Format::OpenMetrics) => "_total _created",
            ("summary", Format::OpenMetrics) => " _sum _count _created",
            ("summary", _) => " _sum _count",
            ("histogram", Format::OpenMetrics) => "_bucket _sum _count _created",
            ("histogram", _) => "_bucket _sum _count",
            ("gaugehistogram", Format::OpenMetrics) => "_bucket _gsum _gcount",
            ("info", Format::OpenMetrics) => "_info",
            _ => "",
        };
        allowed = suffixes
            .split(' ')
            .map(|it| format!("{name}{it}"))
            .collect();
        assert!(
            taken.is_disjoint(&allowed) && taken.insert(name.to_owned()),
            "{text}"
        );
        taken.extend(allowed.clone());
    }
}

fn check(pages: &[String], own: &[Family], format: Format) {
    let mut page = Page::new(format);
    let mut expected = BTreeMap::new();
    let mut duplicates = 0;
    for (input, text) in pages.iter().enumerate() {
        // Equal buckets and counts are a valid histogram. All other values differ, also between duplicates.
        let with_value = |(number, line): (usize, &str)| {
            let is_count = line.starts_with("x_bucket") || line.starts_with("x_count");
            line.replace(
                '@',
                &(100 * input + if is_count { 99 } else { number }).to_string(),
            )
        };
        let text: String = text
            .split_inclusive('\n')
            .enumerate()
            .map(with_value)
            .collect();
        page.add_source(&Arc::new(parse(&text, &input.to_string()).unwrap()), false);
        for (mut series, value) in samples_of_text(&text) {
            series.1.insert(format!("input=\"{input}\""));
            let values: &mut Vec<f64> = expected.entry(series).or_default();
            duplicates += u64::from(!values.is_empty());
            values.push(value);
        }
    }
    for family in own {
        page.family(family);
        expected.insert(
            (family.name.clone(), ["own=\"1\"".to_owned()].into()),
            vec![1.0],
        );
    }
    while page.write_source_family() {}
    assert_eq!(page.omitted_from_sources().0, duplicates, "{format:?}");

    let written = page.finish();
    let text = String::from_utf8_lossy(&written);
    let found = if format == Format::Protobuf {
        samples_of_protobuf(&written)
    } else {
        assert_families_are_separate(&text, format);
        samples_of_text(&text)
    };
    for (series, value) in found {
        let values = expected.remove(&series).unwrap_or_default();
        assert!(values.contains(&value), "{series:?} is wrong in {text}");
    }
    assert!(expected.is_empty(), "{expected:?} is missing in {text}");
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        cases: 1_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_merged_page_has_exactly_the_samples_of_all_pages(
        pages in prop::collection::vec(prop::string::string_regex(PAGE).unwrap(), 1..4),
        own in prop::option::of(("x(|_total|_count|_bucket)", prop::sample::select(vec![Kind::Counter, Kind::Gauge]))),
    ) {
        let own = own.map(|(name, kind)| Family {
            name,
            help: String::new(),
            kind,
            samples: vec![(Labels::new([("own", "1")]), 1.0)],
        });
        for format in [Format::Text, Format::OpenMetrics, Format::Protobuf] {
            check(&pages, own.as_slice(), format);
        }
    }
}
