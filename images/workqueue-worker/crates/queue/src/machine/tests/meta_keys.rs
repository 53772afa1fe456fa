//! Items that lack a key of the metadata.

use super::edits::{Project, step};
use super::*;
use crate::item::Meta;

/// Submits the row `a`, whose table has the columns `id` and `note`, and a file `b`.
fn submit(project: &mut Project) {
    let row = Submitted {
        meta: Meta::from_iter([("id".to_owned(), "a".into())]),
        absent_columns: Some(vec!["note".to_owned()]),
        ..submitted("a")
    };
    project.ask(ask::Submit(Submission {
        items: vec![row, submitted("b")],
        ..Submission::default()
    }));
}

fn dead(project: &mut Project) -> Vec<String> {
    let mut states = project.bench.states();
    states.retain(|_, state| *state == State::Dead);
    states.into_keys().collect()
}

#[test]
fn a_command_runs_only_with_all_its_keys() {
    for (key, expected) in [
        ("id", &["b>q"][..]),
        ("note", &["b>q"]),
        ("site", &["a>q", "b>q"]),
        ("given", &[]),
    ] {
        let mut second = step("q", &["p"]);
        second.run.as_mut().unwrap().command = vec![format!("x{{meta.{key}}}")];
        second.defaults.insert("given".to_owned(), "x".to_owned());
        let mut project = Project::new(&[step("p", &[]), second]);
        submit(&mut project);
        project.work(usize::MAX);
        assert_eq!(dead(&mut project), expected, "{key}");
    }
}

#[test]
fn a_row_fails_in_a_condition_on_an_unknown_column_until_that_has_a_default() {
    let when = Condition {
        of: Property::Meta("site".to_owned()),
        not: true,
        patterns: vec!["Basel".to_owned()],
    };
    let filter = Stage {
        kind: Kind::Filter(when),
        run: None,
        ..stage("f", &["p"])
    };
    let kind = Kind::Gather {
        per: Scope::Run,
        on_dead: OnDead::Wait,
        fan: None,
    };
    let mut stages = [
        step("p", &[]),
        filter,
        Stage {
            kind,
            ..step("all", &["f"])
        },
    ];
    let mut project = Project::new(&stages);
    submit(&mut project);
    assert_eq!(project.work(usize::MAX), ["p", "p"]);
    assert_eq!(dead(&mut project), ["a>f"]);
    project.ask(ask::Requeue(Choice::default()));
    assert_eq!(project.work(usize::MAX), [""; 0]);

    stages[1]
        .defaults
        .insert("site".to_owned(), "Bern".to_owned());
    assert!(project.edit(&stages, false));
    project.ask(ask::Requeue(Choice::default()));
    assert!(project.work(usize::MAX).contains(&"all".into()));
    assert_eq!(dead(&mut project), [""; 0]);
    assert_eq!(project.bench.item("run-1>all").unwrap().files.len(), 2);
}
