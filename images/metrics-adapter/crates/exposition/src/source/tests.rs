mod random_pages;

use std::collections::{BTreeMap, BTreeSet};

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
            is_replica: false,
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
fn only_duplicates_are_omitted_and_counted() {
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
    let expected = "# TYPE x gauge\nx{input=\"a\"} 1\nx{input=\"a\",k=\"1\",l=\"2\"} 3\nx{input=\"b\"} 5\n# TYPE y_z untyped\ny_z{input=\"b\"} 6\n";
    assert_eq!(
        merge(Format::Text, false, &[own], &pages),
        (expected.to_owned(), 3)
    );
}

#[test]
fn a_gauge_and_a_counter_may_have_one_name_in_open_metrics() {
    let page =
        "# HELP x Now\n# TYPE x gauge\nx 1\n# HELP x Ever\n# TYPE x counter\nx_total 2\n# EOF\n";
    let (text, _) = merge(Format::Text, false, &[], &[page]);
    assert!(
        text.starts_with(
            "# HELP x_total Ever\n# TYPE x_total counter\nx_total{input=\"a\"} 2\n# HELP x Now\n# TYPE x gauge\n"
        ),
        "{text}"
    );
}

#[test]
fn a_type_stays_if_all_samples_with_its_names_fit() {
    let parts = "x_bucket{le=\"+Inf\"} 2\nx_sum 1\nx_count 2\n";
    let histogram = &*format!("# TYPE x histogram\n{parts}");
    let untyped = "x_bucket untyped, x_count untyped, x_sum untyped";
    for (pages, expected) in [
        (["x 1\n", "# TYPE x gauge\nx 2\n"], "x gauge"),
        (["x 1\n", "# TYPE x counter\nx 2\n"], "x counter"),
        (
            ["# TYPE x counter\nx 1\n", "# TYPE x gauge\nx 2\n"],
            "x untyped",
        ),
        ([parts, histogram], "x histogram"),
        ([&format!("x_sum 1\n{histogram}"), ""], "x histogram"),
        (["x_count 1\n", histogram], untyped),
        (
            [&format!("{histogram}x{{quantile=\"0.5\"}} 1\n"), ""],
            &format!("x untyped, {untyped}"),
        ),
    ] {
        for pages in [pages, [pages[1], pages[0]]] {
            let (text, _) = merge(Format::Text, false, &[], &pages);
            let types: Vec<_> = text
                .lines()
                .filter_map(|it| it.strip_prefix("# TYPE "))
                .collect();
            assert_eq!(types.join(", "), expected, "{pages:?}");
        }
    }
}

#[test]
fn prometheus_3_gets_the_bounds_that_it_would_store_directly() {
    let mut page = Page::new(Format::Text).scraper_normalizes_bounds(true);
    for (header, input) in [("# TYPE x summary\n", "a"), ("", "b")] {
        let source = parse(&format!("{header}x{{quantile=\"1\"}} 2\n"), input).unwrap();
        page.add_source(&Arc::new(source), true);
    }
    while page.write_source_family() {}
    assert_eq!(
        String::from_utf8(page.finish()).unwrap(),
        "# TYPE x untyped\nx{input=\"a\",quantile=\"1.0\"} 2\nx{input=\"b\",quantile=\"1\"} 2\n"
    );
}

/// The samples of a page, by name and labels.
fn samples(text: &str) -> BTreeMap<(String, String), (u64, Option<i64>)> {
    let source = parse(text, "").unwrap();
    let mut samples = BTreeMap::new();
    for family in &source.families {
        assert_eq!(family.omitted, 0, "{text}");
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
    fn shortcuts_read_the_same_samples_as_the_general_parser(
        lines in r##"(x(_bucket|_bucket|_sum)\{(z="(1|\} 2)",)?(le="(1|2|1\.0||no)",)?(a="1",?)?\} ([0-9]{1,17}|-1e3)(||| 5| # \{a="1"\} 2)\n){40}"##,
    ) {
        let page = format!("# TYPE x histogram\n{lines}");
        // No shortcut accepts these spaces.
        let spaced = page.replace("\nx", "\n x").replace('=', " =");
        let [fast, general] = [page, spaced].map(|page| merge(Format::OpenMetrics, false, &[], &[&page]).0);
        let [fast, general] = [&fast, &general].map(|text| BTreeSet::from_iter(text.lines()));
        prop_assert_eq!(fast, general);
    }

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
}
