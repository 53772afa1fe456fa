use std::borrow::Cow;

use exposition::{Family, Kind, Labels};

use super::snapshot::Conflicts;
use super::*;

fn family(name: &str, kind: Kind, samples: &[(&str, f64)]) -> Family {
    let samples = samples
        .iter()
        .map(|(text, value)| (Labels::from_rendered(text), *value));
    Family {
        name: name.to_owned(),
        help: String::new(),
        kind,
        samples: samples.collect(),
    }
}

fn snapshot(input: &str, families: Vec<Family>) -> Snapshot {
    let labels = if input.is_empty() {
        vec![]
    } else {
        vec![("input".to_owned(), input.to_owned())]
    };
    Snapshot {
        input: input.to_owned(),
        is_replica: false,
        slot: None,
        families: Arc::new(families),
        labels,
        jmx: None,
        error: None,
    }
}

fn merged(snapshots: &[Snapshot]) -> (Vec<Family>, Conflicts) {
    let (families, conflicts) = merge(snapshots);
    (
        families.into_iter().map(Cow::into_owned).collect(),
        conflicts,
    )
}

#[test]
fn inputs_are_told_apart_by_their_labels() {
    let one = || vec![family("a", Kind::Gauge, &[("x=\"1\"", 1.0), ("", 2.0)])];
    let (families, conflicts) = merged(&[snapshot("p", one()), snapshot("q", one())]);
    assert_eq!(conflicts, Conflicts::default());
    let expected = [
        ("x=\"1\",input=\"p\"", 1.0),
        ("input=\"p\"", 2.0),
        ("x=\"1\",input=\"q\"", 1.0),
        ("input=\"q\"", 2.0),
    ];
    assert_eq!(families, [family("a", Kind::Gauge, &expected)]);
}

#[test]
fn a_series_of_two_inputs_appears_once() {
    let gauge = snapshot("", vec![family("a", Kind::Gauge, &[("", 1.0)])]);
    let counter = snapshot(
        "",
        vec![family("a", Kind::Counter, &[("", 2.0), ("y=\"1\"", 3.0)])],
    );
    let (families, conflicts) = merged(&[gauge, counter]);
    assert_eq!(
        conflicts,
        Conflicts {
            families: 1,
            series: 1
        }
    );
    assert_eq!(
        families,
        [family("a", Kind::Untyped, &[("", 1.0), ("y=\"1\"", 3.0)])]
    );
}

#[test]
fn labels_in_another_order_are_the_same_series() {
    let one = snapshot(
        "",
        vec![family("a", Kind::Gauge, &[("x=\"1\",y=\"2\"", 1.0)])],
    );
    let other = snapshot(
        "",
        vec![family("a", Kind::Gauge, &[("y=\"2\",x=\"1\"", 2.0)])],
    );
    let (families, conflicts) = merged(&[one.clone(), other]);
    assert_eq!(
        conflicts,
        Conflicts {
            families: 0,
            series: 1
        }
    );
    assert_eq!(families, *one.families);
    // The label that the input adds is one of them.
    let samples = [("x=\"1\"", 1.0), ("input=\"p\",x=\"1\"", 2.0)];
    let (families, conflicts) = merged(&[snapshot("p", vec![family("a", Kind::Gauge, &samples)])]);
    assert_eq!(
        conflicts,
        Conflicts {
            families: 0,
            series: 1
        }
    );
    assert_eq!(
        families,
        [family("a", Kind::Gauge, &[("x=\"1\",input=\"p\"", 1.0)])]
    );
}

#[test]
fn a_rule_cannot_duplicate_the_metrics_of_the_scrape() {
    let samples = [("", 7.0), ("bean=\"x\"", 8.0)];
    let mut one = snapshot("", vec![family("jmx_scrape_error", Kind::Gauge, &samples)]);
    one.jmx = Some(snapshot::JmxScrapeStats {
        duration: Duration::from_millis(500),
        error: false,
        cached_beans: 3,
        timeouts: 0,
    });
    let (families, conflicts) = merged(&[one]);
    assert_eq!(
        conflicts,
        Conflicts {
            families: 0,
            series: 1
        }
    );
    let found = families
        .iter()
        .find(|family| family.name == "jmx_scrape_error")
        .unwrap();
    let labels = |text| Labels::from_rendered(text);
    assert_eq!(
        found.samples,
        [(labels(""), 0.0), (labels("bean=\"x\""), 8.0)]
    );
}

#[test]
fn a_label_that_is_there_already_stays() {
    let own = snapshot(
        "p",
        vec![family("a", Kind::Gauge, &[("input=\"own\"", 1.0)])],
    );
    let (families, _) = merged(&[own]);
    assert_eq!(
        families,
        [family("a", Kind::Gauge, &[("input=\"own\"", 1.0)])]
    );
}

#[test]
fn targets_are_hosts_with_ports() {
    let table = [
        ("a:1", Some(("a", 1))),
        ("10.0.0.1:65535", Some(("10.0.0.1", 65_535))),
        ("[::1]:9", Some(("::1", 9))),
        ("a_b-c.d:1", Some(("a_b-c.d", 1))),
        ("a", None),
        ("a:0", None),
        ("a:65536", None),
        (":1", None),
        ("::1:9", None),
        ("[a]:9", None),
        ("a b:1", None),
        ("u@a:1", None),
        ("a/b:1", None),
        ("a:1/b", None),
    ];
    for (target, expected) in table {
        assert_eq!(probes::host_port(target), expected, "{target}");
    }
}
