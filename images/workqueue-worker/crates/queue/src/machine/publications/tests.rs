//! The decisions of [`Publications`], without a queue or leases.

use super::overwrites::is_overwritten;
use super::*;
use crate::machine::tests::{file, stage};
use crate::pipeline::{self, Kind, OnDead, Pipeline, Scope, Stage};
use crate::records::MemoryRecords;
use crate::{Content, PublishedQuery, State};

/// The records of a pipeline whose stages `convert` and `total` overwrite files in `out`.
struct Fixture {
    layout: Layout,
    records: MemoryRecords,
    summary: Summary,
    runs: ChangedSubmissions,
    /// The item whose worker is still writing.
    writer: Option<ItemId>,
}

impl Fixture {
    fn new() -> Self {
        let run = Some(pipeline::Run {
            publish: Some("out".to_owned()),
            replace: true,
            ..pipeline::Run::default()
        });
        let convert = Stage {
            run: run.clone(),
            ..stage("convert", &[])
        };
        let total = Stage {
            run,
            kind: Kind::Gather {
                per: Scope::Run,
                on_dead: OnDead::Wait,
                fan: None,
            },
            ..stage("total", &["convert"])
        };
        let pipeline = Pipeline::new("test", vec![convert, total, stage("read", &["convert"])]);

        let records = MemoryRecords::default();
        let mut summary = Summary::default();
        Self {
            layout: Layout::open(&records, pipeline, &mut summary).unwrap(),
            records,
            summary,
            runs: ChangedSubmissions::default(),
            writer: None,
        }
    }

    fn publications(&mut self) -> Publications<'_> {
        Publications::new(
            &self.layout,
            &mut self.records,
            &mut self.summary,
            &mut self.runs,
            WallMs::new(1000),
        )
    }

    /// Announces outputs, each as its name and its digest.
    fn announce(&mut self, item: &Item, outputs: &[(&str, &str)]) -> Decision {
        let plan = |&(name, digest): &(&str, &str)| PlannedOutput {
            name: name.to_owned(),
            digest: digest.into(),
            unchanged: false,
        };
        let outputs: Vec<_> = outputs.iter().map(plan).collect();
        let writer = self.writer.clone();
        self.publications()
            .announce(item, &outputs, |id| writer.as_ref() == Some(id))
            .unwrap()
    }

    /// Announces and confirms an output, and returns the finished item.
    #[track_caller]
    fn publish(&mut self, mut item: Item, name: &str, digest: &str) -> Item {
        match self.announce(&item, &[(name, digest)]) {
            Decision::Publish { sequence } => item.publication = sequence,
            other => panic!("{other:?}"),
        }
        self.publications()
            .confirm(&mut item, &[file(name)], &BTreeMap::new(), true)
            .unwrap();
        item.state = State::Done;
        write(&mut self.records, &key::item(&item.id), &item).unwrap();
        item
    }

    fn is_overwritten(&mut self, item: &Item) -> bool {
        is_overwritten(self.publications().view(), item).unwrap()
    }

    /// The `reduce` of a submission, whose last part came from a source of its own.
    fn total(&mut self, name: &str, run: SubmissionStatus) -> Item {
        self.runs.add(name.into(), run);
        let id = id::below(name, "total");
        Item {
            root: id.clone(),
            id,
            stage: "total".into(),
            run: name.into(),
            ..version(name, 0)
        }
    }
}

fn origin(source: &str, sequence: u64) -> Origin {
    Origin {
        source: source.to_owned(),
        sequence,
        variant: None,
    }
}

/// A submitted item. A higher `sequence` means that it was submitted later.
fn version(source: &str, sequence: u64) -> Item {
    let id = id::input_id(source, &sequence.to_string());
    Item {
        root: id.clone(),
        id,
        stage: "convert".into(),
        origin: Some(origin(source, sequence)),
        ..Item::default()
    }
}

#[test]
fn an_announcement_makes_the_previous_result_stale_without_a_report() {
    let mut fixture = Fixture::new();
    let old = fixture.publish(version("a", 1), "x", "old");
    assert!(!fixture.is_overwritten(&old));

    let decision = fixture.announce(&version("a", 2), &[("x", "new")]);
    assert!(matches!(decision, Decision::Publish { .. }));
    assert!(fixture.is_overwritten(&old));
}

#[test]
fn an_earlier_version_is_superseded_and_records_none_of_its_files() {
    let mut fixture = Fixture::new();
    fixture.publish(version("a", 2), "x", "new");
    let records = fixture.records.clone();

    let decision = fixture.announce(&version("a", 1), &[("free", "old"), ("x", "old")]);
    assert_eq!(decision, Decision::Superseded);
    assert_eq!(fixture.records, records);
}

#[test]
fn equal_content_is_allowed_and_keeps_the_rank_of_the_later_version() {
    let mut fixture = Fixture::new();
    let new = fixture.publish(version("a", 3), "x", "same");
    fixture.writer = Some(new.id.clone());
    fixture.publish(version("a", 1), "x", "same");

    assert!(!fixture.is_overwritten(&new));
    assert_eq!(
        fixture.announce(&version("a", 2), &[("x", "other")]),
        Decision::Superseded
    );
}

#[test]
fn other_content_waits_until_the_writer_has_finished() {
    let mut fixture = Fixture::new();
    let old = fixture.publish(version("a", 1), "x", "old");
    fixture.writer = Some(old.id.clone());
    assert_eq!(
        fixture.announce(&version("a", 2), &[("x", "new")]),
        Decision::Wait
    );
    assert!(!fixture.is_overwritten(&old));

    fixture.writer = None;
    fixture.publish(version("a", 2), "x", "new");
}

#[test]
fn a_version_that_is_submitted_again_outranks_the_versions_in_between() {
    let mut fixture = Fixture::new();
    let first = fixture.publish(version("a", 1), "x", "first");
    fixture
        .publications()
        .protect(&first, &origin("a", 3))
        .unwrap();

    assert_eq!(
        fixture.announce(&version("a", 2), &[("x", "second")]),
        Decision::Superseded
    );
}

#[test]
fn another_source_may_overwrite_a_file_but_then_its_reader_fails() {
    let mut fixture = Fixture::new();
    let producer = fixture.publish(version("a", 2), "x", "of a");
    let input = File {
        content: Content::Path("out/x".to_owned()),
        ..file("x")
    };
    let reader = Item {
        stage: "read".into(),
        files: vec![input].into(),
        ..producer.follower()
    };

    fixture.publish(version("a", 3), "x", "of a later a");
    assert_eq!(
        fixture.publications().overwritten_input(&reader).unwrap(),
        None
    );

    let other = fixture.publish(version("b", 1), "x", "of b");
    let failure = fixture.publications().overwritten_input(&reader).unwrap();
    assert!(failure.unwrap().cause.contains(other.id.as_str()));
}

#[test]
fn a_reduce_yields_to_a_later_submission_that_has_named_its_inputs() {
    for overtaken in [false, true] {
        let mut fixture = Fixture::new();
        let early = fixture.total(
            "early",
            SubmissionStatus {
                sequence: 1,
                overtaken,
                ..SubmissionStatus::default()
            },
        );
        let late = fixture.total(
            "late",
            SubmissionStatus {
                sequence: 2,
                ..SubmissionStatus::default()
            },
        );
        fixture.publish(late, "sum", "late");

        let decision = fixture.announce(&early, &[("sum", "early")]);
        assert_eq!(decision == Decision::Superseded, overtaken);
    }
}

#[test]
fn a_stage_without_replace_needs_no_permission() {
    let mut fixture = Fixture::new();
    let item = Item {
        stage: "read".into(),
        ..version("a", 1)
    };
    assert_eq!(
        fixture.announce(&item, &[("x", "any")]),
        Decision::Untracked
    );
    assert_eq!(fixture.records, MemoryRecords::default());
}

#[test]
fn only_a_file_of_the_same_input_and_variant_is_obsolete() {
    let mut fixture = Fixture::new();
    fixture.publish(version("a", 1), "dropped", "1");
    fixture.publish(version("a", 2), "taken over", "2");
    fixture.publish(version("b", 3), "taken over", "3");
    let mut small = version("a", 4);
    small.meta.insert("size".to_owned(), "small".into());
    fixture.publish(small, "thumbnail", "4");
    let family = [fixture.publish(version("a", 5), "current", "5")];

    let files = fixture
        .publications()
        .obsolete_of_input(&family[0], &family, &PublishedQuery::default())
        .unwrap();
    assert_eq!(
        Vec::from_iter(files.published.iter().map(|it| &it.name)),
        ["dropped"]
    );
    assert_eq!(
        Vec::from_iter(files.unproven.iter().map(|it| &it.name)),
        ["thumbnail"]
    );
}

#[test]
fn new_content_waits_for_a_writer_that_has_not_announced_last() {
    let mut fixture = Fixture::new();
    let slow = version("a", 1);
    assert_ne!(fixture.announce(&slow, &[("x", "old")]), Decision::Wait);
    fixture.writer = Some(slow.id);
    fixture.publish(version("a", 2), "x", "old");
    assert_eq!(
        fixture.announce(&version("a", 3), &[("x", "new")]),
        Decision::Wait
    );

    fixture.writer = None;
    fixture.publish(version("a", 3), "x", "new");
}
