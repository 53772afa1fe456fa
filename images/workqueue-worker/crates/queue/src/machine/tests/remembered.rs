//! Inputs whose items have expired.

use super::edits::{Project, step};
use super::*;
use crate::records::LAST_KEY;

const DAY: Duration = Duration::from_hours(24);

fn expire_after(project: &mut Project, days: u32) {
    project.bench.now += days * DAY;
    project.ask(ask::Forget(DAY));
}

#[test]
fn an_input_is_remembered_for_90_days_after_it_was_last_seen() {
    let mut project = Project::new(&[step("p", &[])]);
    assert_eq!(project.call(&["a"], None), ["p"]);
    for days in [2, 89, 89] {
        expire_after(&mut project, days);
        assert_eq!(project.call(&["a"], None), [""; 0]);
    }
    expire_after(&mut project, 91);
    assert_eq!(project.call(&["a"], None), ["p"]);
}

#[test]
fn the_inputs_that_were_not_seen_for_longest_are_evicted_first() {
    let mut project = Project::new(&[step("p", &[])]);
    project.call(&["a", "b", "c"], None);
    for seen in [["a", "b"], ["a", "c"]] {
        expire_after(&mut project, 2);
        project.call(&seen, None);
    }
    assert_eq!(project.ask(ask::Evict(1)).changed, 1);
    let known = project.known(&["a", "b", "c"]);
    assert_eq!(
        Vec::from_iter(known.iter().map(|it| it.id.as_str())),
        ["a", "c"]
    );
    assert_eq!(project.bench.queue.counters.evicted, 1);
}

#[test]
fn a_remembered_file_with_one_output_takes_less_than_300_bytes() {
    const FILES: usize = 100;
    let mut stage = step("/data/results", &[]);
    stage.name = "p".into();
    stage.run.as_mut().unwrap().replace = false;
    let mut project = Project::new(&[stage]);
    let item = |number| Submitted {
        id: crate::id::input_id(&format!("scan-{number:04}.pdf"), ""),
        remember: true,
        fingerprint: "0123456789abcdef-0123456789abcdef".to_owned(),
        ..submitted(&format!("scan-{number:04}.pdf"))
    };
    project.ask(ask::Submit(Submission {
        items: (0..FILES).map(item).collect(),
        ..Submission::default()
    }));
    project.work(usize::MAX);
    expire_after(&mut project, 2);

    let records = project
        .bench
        .records
        .scan(&[], LAST_KEY, usize::MAX)
        .unwrap();
    let bytes: usize = records
        .iter()
        .map(|(key, value)| key.len() + value.len())
        .sum();
    eprintln!("{} bytes for each file", bytes / FILES);
    assert!((100..300).contains(&(bytes / FILES)));
}

#[test]
fn a_dead_lettered_item_holds_back_no_record_of_other_inputs() {
    let mut project = Project::new(&[step("p", &[])]);
    project.failing = Some("p".into());
    project.call(&["bad"], None);
    project.failing = None;

    let mut counts = Vec::new();
    for round in 0..6 {
        let names = Vec::from_iter((0..10).map(|at| format!("file-{round}-{at}")));
        project.call(&Vec::from_iter(names.iter().map(String::as_str)), Some("p"));
        expire_after(&mut project, 100);
        counts.push(
            project
                .bench
                .records
                .scan(&[], LAST_KEY, usize::MAX)
                .unwrap()
                .len(),
        );
    }
    assert_eq!(project.known(&["bad"])[0].dead, 1);
    assert_eq!(counts[1], counts[5], "{counts:?}");
}
