use super::*;

fn walked(document: &str) -> Vec<(String, f64)> {
    let mut found = Vec::new();
    numbers(document.as_bytes(), "", &mut |path, value| {
        found.push((path.to_owned(), value))
    })
    .unwrap();
    found
}

#[test]
fn every_number_has_its_path() {
    let table: [(&str, &[(&str, f64)]); 6] = [
        ("7", &[("", 7.0)]),
        (
            r#"{"a": {"b": [1, true]}, "c": "x"}"#,
            &[("a.b.0", 1.0), ("a.b.1", 1.0)],
        ),
        (
            r#"{"a": null, "b": -1.5e3, "c": false}"#,
            &[("b", -1500.0), ("c", 0.0)],
        ),
        (
            r#"[[1], [2, [3]]]"#,
            &[("0.0", 1.0), ("1.0", 2.0), ("1.1.0", 3.0)],
        ),
        (r#"{"a b": {"": 1}}"#, &[("a b.", 1.0)]),
        ("{}", &[]),
    ];
    for (document, expected) in table {
        let expected: Vec<_> = expected
            .iter()
            .map(|(path, it)| ((*path).to_owned(), *it))
            .collect();
        assert_eq!(walked(document), expected, "{document}");
    }
}

#[test]
fn invalid_json_is_refused() {
    for document in ["", "{", "[1,]", "{} {}", "nan"] {
        assert!(
            numbers(document.as_bytes(), "", &mut |_, _| {}).is_err(),
            "{document}"
        );
    }
}

#[test]
fn depth_and_paths_have_limits() {
    let deep = format!(
        "{}1{}",
        "[".repeat(DEPTH_MAX + 1),
        "]".repeat(DEPTH_MAX + 1)
    );
    assert_eq!(
        numbers(deep.as_bytes(), "", &mut |_, _| panic!("too deep")).unwrap(),
        1
    );
    let long = format!(
        r#"{{"{}": {{"a": 1}}, "b": 2}}"#,
        "k".repeat(PATH_BYTES_MAX + 1)
    );
    assert_eq!(walked(&long), [("b".to_owned(), 2.0)]);
    let deeper = "[".repeat(100_000);
    assert!(numbers(deeper.as_bytes(), "", &mut |_, _| {}).is_err());
    let deeper = format!(
        r#"{{"a": 1, "b": {deeper}{}, "c": 2}}"#,
        "]".repeat(100_000)
    );
    assert_eq!(
        walked(&deeper),
        [("a".to_owned(), 1.0), ("c".to_owned(), 2.0)]
    );
}

#[test]
fn a_number_that_is_too_large_does_not_affect_the_others() {
    let digits = "7".repeat(400);
    let document = format!(
        r#"{{"a": 1e999, "b": [2, -2e308,3], "1e999\\": "\" 1e999", "d": {digits}, "e": 1e308}}"#
    );
    let found = [("b.0", 2.0), ("b.2", 3.0), ("e", 1e308)];
    let found = found.map(|(path, value)| (path.to_owned(), value));
    assert_eq!(walked(&document), found);
    assert_eq!(numbers(document.as_bytes(), "", &mut |_, _| {}).unwrap(), 3);
    for text in ["\"", "\"\\", "-", "1e", "1e999"] {
        assert_eq!(
            sanitize(text.as_bytes()).1,
            u64::from(text == "1e999"),
            "{text}"
        );
    }
}

#[test]
fn nan_and_infinity_do_not_affect_other_numbers() {
    let document = r#"{"a": NaN, "b": [Infinity, -Infinity,1], "NaN": 2, "c": "NaN", "d":NaN}"#;
    let found = [("b.2", 1.0), ("NaN", 2.0)];
    let found = found.map(|(path, value)| (path.to_owned(), value));
    assert_eq!(walked(document), found);
    assert!(numbers(br#"{"a": Nope}"#, "", &mut |_, _| {}).is_err());
}

#[test]
fn a_document_may_begin_with_a_byte_order_mark() {
    let found = [("queue".to_owned(), 7.0)];
    assert_eq!(walked("\u{feff}{\"queue\": 7}"), found);
}

#[test]
fn rules_name_and_label_and_drop() {
    let mapping = Mapping::parse("map.yml".as_ref(), "mappings:\n\
         - match: queue.*.depth\n  name: queue_depth\n  help: waiting\n  scale: 2\n  labels:\n    queue: $1\n\
         - match: secret.*\n  name: none\n  action: drop\n",
    )
    .unwrap();
    let document =
        br#"{"queue": {"in": {"depth": 3}, "out": {"depth": 4}}, "secret": {"x": 1}, "up": true}"#;
    let shown = |strict| {
        let families = families(document, "", &mapping, strict, &Account::new("test")).unwrap();
        let one = |family: &Family| {
            let samples: Vec<String> = family
                .samples
                .iter()
                .map(|(labels, value)| format!("{{{}}} {value}", labels.as_str()))
                .collect();
            format!("{} ({}) {}", family.name, family.help, samples.join(" "))
        };
        families.iter().map(one).collect::<Vec<_>>()
    };
    let queue = r#"queue_depth (waiting) {queue="in"} 6 {queue="out"} 8"#;
    assert_eq!(shown(true), [queue]);
    assert_eq!(
        shown(false),
        [queue, "up (Number from a JSON document) {} 1"]
    );
}

#[test]
fn a_mapping_adds_up_numbers_and_encodes_names() {
    let text = "
defaults: {non_ascii_names: encode, drop_labels: [node]}
mappings: [{match: nodes.*.jobs, name: jobs, labels: {node: $1}}]";
    let mapping = Mapping::parse("map.yml".as_ref(), text).unwrap();
    let document = r#"{"nodes": {"a": {"jobs": 2}, "b": {"jobs": 3}}, "ä": 1, "ö": 7}"#;

    let families = families(
        document.as_bytes(),
        "",
        &mapping,
        false,
        &Account::new("test"),
    )
    .unwrap();
    let found: Vec<_> = families
        .iter()
        .map(|it| (&*it.name, it.samples[0].1))
        .collect();
    assert_eq!(found, [("jobs", 5.0), ("u00e4_", 1.0), ("u00f6_", 7.0)]);
}
