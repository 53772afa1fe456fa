//! The order in which items start.

use std::time::Duration;

use super::*;
use crate::pipeline::Property;

fn with_priority(id: &str, priority: u64) -> Submitted {
    Submitted {
        priority,
        ..submitted(id)
    }
}

fn order(bench: &mut Bench, count: usize) -> Vec<String> {
    (0..count)
        .map(|_| bench.claim(1).remove(0).id.to_string())
        .collect()
}

#[test]
fn priority_never_starves_others() {
    let mut bench = Bench::new(&[stage("a", &[])]);
    let low = (0..10).map(|at| with_priority(&format!("low{at}"), 0));
    let high = (0..100).map(|at| with_priority(&format!("high{at}"), 3));
    let items = low.chain(high).collect();
    bench.ask(Request::Submit(Submission {
        items,
        ..Submission::default()
    }));
    let order = order(&mut bench, 30);
    let place = |id: &str| order.iter().position(|it| it == id);
    // Eight of those with priority 3 are worth one with none.
    assert_eq!(
        (place("high0"), place("low0"), place("low1")),
        (Some(0), Some(7), Some(16))
    );
}

#[test]
fn many_items_with_one_key_do_not_delay_other_keys() {
    let mut one = stage("a", &[]);
    one.key = Some(Property::Meta("user".to_owned()));
    let mut bench = Bench::new(&[one]);
    let of = |user: &str, count: u64| {
        let user = user.to_owned();
        (0..count).map(move |at| {
            let mut item = submitted(&format!("{user}{at}"));
            item.meta.insert("user".to_owned(), user.clone().into());
            item
        })
    };
    let items = of("flood", 1000).collect();
    bench.ask(Request::Submit(Submission {
        items,
        ..Submission::default()
    }));
    order(&mut bench, 10);
    let items = of("ann", 3).chain(of("bob", 3)).collect();
    bench.ask(Request::Submit(Submission {
        items,
        ..Submission::default()
    }));
    let order = order(&mut bench, 9);
    assert_eq!(
        order.iter().filter(|id| id.starts_with("flood")).count(),
        3,
        "{order:?}"
    );
}

#[test]
fn with_concurrency_1_the_items_of_a_key_run_in_order() {
    let mut one = stage("a", &[]);
    (one.key, one.concurrency) = (Some(Property::Meta("user".to_owned())), Some(1));
    let mut bench = Bench::new(&[one]);
    bench.submit(&["1", "2", "3"]);
    for expected in ["1", "2", "3"] {
        let items = bench.claim(9);
        assert_eq!(items.len(), 1);
        assert_eq!(items[0].id, expected);
        // One that failed keeps its place.
        assert!(bench.report(&items[0], failed()));
        assert_eq!(bench.claim(9), []);
        bench.now += Duration::from_secs(10);
        let item = bench.claim(9).remove(0);
        assert_eq!(item.id, expected);
        assert!(bench.done(&item, &[]));
        bench.agrees();
    }
}

#[test]
fn rate_limit_pause_delay_and_ttl_are_respected() {
    let mut slow = stage("a", &[]);
    slow.rate = Some(2.0);
    let mut bench = Bench::new(&[slow]);
    let late = Submitted {
        ttl_ms: 100,
        ..submitted("late")
    };
    let later = Submitted {
        delay_ms: 60_000,
        ..submitted("later")
    };
    let items = ["1", "2", "3", "4"]
        .iter()
        .map(|id| submitted(id))
        .chain([late, later])
        .collect();
    bench.ask(Request::Submit(Submission {
        items,
        ..Submission::default()
    }));
    assert_eq!(bench.claim(9).len(), 2);
    let due = bench.queue.next_due(&bench.records).unwrap().unwrap();
    assert_eq!(due, bench.now + Duration::from_millis(500));
    bench.now = due;
    assert_eq!(bench.claim(9).len(), 1);
    bench.now += Duration::from_secs(10);
    bench.ask(Request::Pause(Pause {
        stage: None,
        reason: Some("lunch".to_owned()),
    }));
    assert_eq!(bench.claim(9), []);
    bench.ask(Request::Pause(Pause {
        stage: Some("a".into()),
        reason: None,
    }));
    assert_eq!(bench.claim(9).len(), 1);
    assert_eq!(bench.states()["late"], State::Cancelled);
    assert_eq!(bench.states()["later"], State::Delayed);
    bench.agrees();
}
