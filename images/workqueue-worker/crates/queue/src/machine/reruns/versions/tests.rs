use super::*;
use crate::machine::tests::stage;
use crate::records::MemoryRecords;

#[test]
fn only_another_item_in_the_same_slot_is_superseded() {
    let mut records = MemoryRecords::default();
    let mut versions = Versions::new(&mut records);
    for (slot, id, superseded) in [
        ("a", "old", None),
        ("a", "old", None),
        ("b", "other", None),
        ("a", "new", Some("old")),
        ("", "one", None),
        ("", "two", None),
    ] {
        let previous = versions.take_slot(slot, &id.into()).unwrap();
        assert_eq!(previous.as_deref(), superseded, "{id}");
    }
}

#[test]
fn an_invalidation_covers_earlier_results_of_its_input_and_its_series() {
    let pipeline = Pipeline::new(
        "test",
        vec![
            stage("ocr", &[]),
            stage("count", &["ocr"]),
            stage("plot", &["count"]),
        ],
    );
    let version = |input: &str, series: &str| Version {
        input: input.to_owned(),
        series: series.into(),
        ..Version::default()
    };
    let mut records = MemoryRecords::default();
    let mut versions = Versions::new(&mut records);
    let again = Version {
        invalidates: vec!["count".into()],
        ..version("a", "daily")
    };
    versions
        .invalidate(&"call".into(), &"new".into(), &again, WallMs::new(100))
        .unwrap();

    for (id, version, started_ms, expected) in [
        ("old", version("a", "weekly"), 99, "count plot"),
        ("old", version("b", "daily"), 99, "count plot"),
        ("old", version("b", "weekly"), 99, ""),
        ("old", version("a", "daily"), 100, ""),
        ("new", version("a", "daily"), 99, ""),
    ] {
        let item = Item {
            state: State::Done,
            worker: "w".into(),
            started_at: WallMs::new(started_ms),
            ..Item::default()
        };
        let invalidations = versions
            .invalidations(&pipeline, &id.into(), &version)
            .unwrap();
        let covered: Vec<_> = pipeline
            .iter()
            .filter(|(at, _)| invalidations.iter().any(|it| it.covers(*at, &item)))
            .map(|(_, stage)| stage.name.as_str())
            .collect();
        assert_eq!(covered.join(" "), expected, "{id} {version:?}");
    }
}
