use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::labels::escape;
use crate::{Format, Labels, Page};

fn parse(text: &str, input: &str) -> Result<Source, InvalidPage> {
    Source::parse(
        text,
        Options {
            is_open_metrics: text.ends_with("# EOF\n"),
            labels: &[(INPUT.to_owned(), input.to_owned())],
            series_max: 1_000,
        },
    )
}

/// Merges pages as the inputs `a` and `b`. Returns the result, and the number of omitted samples.
fn merge(
    format: Format,
    reads_quotes: bool,
    own: &[crate::Family],
    pages: &[&str],
) -> (String, u64) {
    let mut page = Page::new(format);
    for (text, input) in pages.iter().zip(["a", "b"]) {
        page.add_source(&Arc::new(parse(text, input).unwrap()), reads_quotes);
    }
    own.iter().for_each(|family| page.family(family));
    while page.write_source_family() {}
    let (omitted, _) = page.omitted_from_sources();
    (String::from_utf8(page.finish()).unwrap(), omitted)
}

#[test]
fn a_counter_of_both_formats_is_one_family() {
    let pages = [
        "# HELP x Orders\n# TYPE x counter\nx_total{input=\"own\"} 1 2.5 # {id=\"7\"} 1 2\nx_created{input=\"own\"} 9 2.5\n# EOF\n",
        "\u{feff}# TYPE x_total counter\r\nx_total 3 2500\r\n# TYPE x_created gauge\r\nx_created 8 2500",
    ];
    let open_metrics = r#"# HELP x Orders
# TYPE x counter
x_total{exported_input="own",input="a"} 1 2.5 # {id="7"} 1 2
x_created{exported_input="own",input="a"} 9 2.5
x_total{input="b"} 3 2.5
x_created{input="b"} 8 2.5
# EOF
"#;
    let text = r#"# HELP x_total Orders
# TYPE x_total counter
x_total{exported_input="own",input="a"} 1 2500
x_total{input="b"} 3 2500
# HELP x_created Orders
# TYPE x_created gauge
x_created{exported_input="own",input="a"} 9 2500
x_created{input="b"} 8 2500
"#;
    assert_eq!(
        merge(Format::OpenMetrics, false, &[], &pages),
        (open_metrics.to_owned(), 0)
    );
    assert_eq!(
        merge(Format::Text, false, &[], &pages),
        (text.to_owned(), 0)
    );
}

#[test]
fn duplicates_and_conflicting_types_are_omitted_and_counted() {
    let own = crate::Family {
        name: "x".to_owned(),
        help: String::new(),
        kind: Kind::Gauge,
        samples: vec![(Labels::new([("input", "a")]), 1.0)],
    };
    let pages = [
        "# TYPE x gauge\nx 2\nx{k=\"1\",l=\"2\"} 3\nx{l=\"2\",k=\"1\",m=\"\"} 4\n",
        "# TYPE x counter\nx 5\n{\"y.z\"} 6\ny_z 7\n",
    ];
    let expected = "# TYPE x gauge\nx{input=\"a\"} 1\nx{input=\"a\",k=\"1\",l=\"2\"} 3\n# TYPE y_z untyped\ny_z{input=\"b\"} 6\n";
    assert_eq!(
        merge(Format::Text, false, &[own], &pages),
        (expected.to_owned(), 4)
    );
}

#[test]
fn a_gauge_and_a_counter_may_have_one_name_in_open_metrics() {
    let page =
        "# HELP x Now\n# TYPE x gauge\nx 1\n# HELP x Ever\n# TYPE x counter\nx_total 2\n# EOF\n";
    let (text, _) = merge(Format::Text, false, &[], &[page]);
    assert!(
        text.ends_with(
            "} 1\n# HELP x_total Ever\n# TYPE x_total counter\nx_total{input=\"a\"} 2\n"
        ),
        "{text}"
    );
}

/// The samples of a page, by name and labels.
fn samples(text: &str) -> BTreeMap<(String, String), (u64, Option<i64>)> {
    let source = parse(text, "").unwrap();
    assert_eq!(source.omitted, 0, "{text}");
    let mut samples = BTreeMap::new();
    for family in &source.families {
        for sample in &family.samples {
            let labels = [sample.labels, sample.written_bound]
                .map(|span| span.of(&source.text))
                .concat();
            let previous = samples.insert(
                (family.name_of(sample.part).concat(), labels),
                (sample.value.to_bits(), sample.timestamp_ms()),
            );
            assert_eq!(previous, None, "{text}");
        }
    }
    samples
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_sample_survives_a_round_trip(
        name in "[a-cä.\"\\\\\n {]{1,6}",
        label in "[n-z\"\\\\\n,=}#é]{1,9}",
        value in proptest::num::f64::NORMAL,
        ms in 0..4_000_000_000_000_i64,
    ) {
        let label = escape(&label);
        let page = format!("{{\"{}\",key=\"{label}\"}} {value:e} {ms}\n", escape(&name));
        let series = (name, format!("input=\"a\",key=\"{label}\""));
        let expected = BTreeMap::from([(series, (value.to_bits(), Some(ms)))]);
        for format in [Format::Text, Format::OpenMetrics] {
            prop_assert_eq!(&samples(&merge(format, true, &[], &[&page]).0), &expected);
        }
    }

    #[test]
    fn each_sample_of_colliding_families_is_written_once_or_counted(
        pages in proptest::array::uniform2(
            "(# TYPE x(_total|_sum|_created)? (counter|gauge|histogram|summary|info|gaugehistogram)\n|\
             x(_total|_sum|_created|_bucket|_info|_gsum)?(\\{le=\"[12]\"\\})? 1\n){0,12}"
        ),
    ) {
        let count = |text: &str| text.lines().filter(|line| line.starts_with('x')).count();
        for format in [Format::Text, Format::OpenMetrics] {
            let (text, omitted) = merge(format, false, &[], &[&pages[0], &pages[1]]);
            let lines: std::collections::BTreeSet<_> = text.lines().collect();
            prop_assert_eq!(lines.len(), text.lines().count(), "{}", text);
            prop_assert_eq!(count(&text) + omitted as usize, count(&pages.concat()));
        }
    }
}
