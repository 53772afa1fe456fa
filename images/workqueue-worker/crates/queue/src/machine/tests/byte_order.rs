//! The key `order` of a `join` or `reduce`.

use super::{Bench, stage};
use crate::pipeline::{Kind, OnDead, Order, Pipeline, Scope, Stage};

const BY_BYTES: [&str; 5] = ["at-0.0", "at-0.2", "at-0.25", "at-0.5", "at-0.75"];
const BY_NUMBERS: [&str; 5] = ["at-0.0", "at-0.2", "at-0.5", "at-0.25", "at-0.75"];

fn gather(name: &str, needs: &str, per: Scope, order: Order) -> Stage {
    Stage {
        kind: Kind::Gather {
            per,
            on_dead: OnDead::Wait,
            fan: None,
        },
        order,
        ..stage(name, &[needs])
    }
}

/// The names of the files that the stages `bytes` and `natural` get.
fn collected(bench: &mut Bench) -> [Vec<String>; 2] {
    let mut items = bench.claim(9);
    items.sort_by(|one, other| one.stage.cmp(&other.stage));
    bench.agrees();
    [0, 1].map(|at| items[at].files.iter().map(|it| it.name.clone()).collect())
}

#[test]
fn each_join_gets_the_same_parts_in_its_own_order() {
    let mut bench = Bench::new(&[
        stage("cut", &[]),
        stage("cut-again", &["cut"]),
        stage("copy", &["cut-again"]),
        gather("bytes", "copy", Scope::Root, Order::Bytes),
        gather("natural", "copy", Scope::Root, Order::Natural),
    ]);
    // The ids that follow from this one are shortened to a hash.
    bench.submit(&[&"x".repeat(250)]);
    let root = bench.claim(1).remove(0);
    assert!(bench.done(&root, &BY_BYTES));
    for part in bench.claim(99) {
        let names = ["9", "10"].map(|page| format!("{} {page}", part.input_name()));
        assert!(bench.done(&part, &[&names[0], &names[1]]));
    }
    for page in bench.claim(99) {
        assert!(bench.done(&page, &[page.input_name()]));
    }

    let expected = |parts: [&str; 5], pages: [&str; 2]| {
        let names = parts.map(|part| pages.map(|page| format!("{part} {page}")));
        names.concat()
    };
    let [bytes, natural] = collected(&mut bench);
    assert_eq!(bytes, expected(BY_BYTES, ["10", "9"]));
    assert_eq!(natural, expected(BY_NUMBERS, ["9", "10"]));
}

#[test]
fn reduce_sorts_submitted_files_in_its_order() {
    let mut bench = Bench::new(&[
        stage("copy", &[]),
        gather("bytes", "copy", Scope::Run, Order::Bytes),
        gather("natural", "copy", Scope::Run, Order::Natural),
    ]);
    bench.submit(&BY_NUMBERS);
    for item in bench.claim(99) {
        assert!(bench.done(&item, &[item.input_name()]));
    }
    assert_eq!(collected(&mut bench), [BY_BYTES, BY_NUMBERS]);
}

#[test]
fn another_order_outdates_the_join_and_the_stages_before_it() {
    let versions = |order| {
        let stages = vec![
            stage("cut", &[]),
            gather("join", "cut", Scope::Root, order),
            stage("unrelated", &[]),
        ];
        Pipeline::new("test", stages).stage_versions()
    };
    let natural = versions(Order::Natural);
    let bytes = versions(Order::Bytes);
    let is_same = [0, 1, 2].map(|at| natural[at] == bytes[at]);
    assert_eq!(is_same, [false, false, true]);
}
