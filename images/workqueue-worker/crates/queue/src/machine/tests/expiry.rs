//! Expiry changes no published result, and removes all that has expired.

use super::script::Player;
use super::*;

/// The input `b` holds back a report, and the item of `a` expires.
const BLOCKED_REPORT: &str = "
    pipeline p; total needs=p reduce=wait
    submit a,b
    work 9 failing p
    sleep 2
    expire 1000";

#[test]
fn an_old_report_never_replaces_that_of_a_later_call_with_one_of_its_inputs() {
    for release in ["cancel-old", "requeue-old"] {
        for pause in ["sleep 0", "sleep 200\nexpire 1000"] {
            let mut player = Player::start(BLOCKED_REPORT);
            for action in ["submit a,c", "work", release, "work 1", "work", "compare"] {
                player.play(action);
                player.play(pause);
            }
        }
    }
}

#[test]
fn a_call_from_before_its_reduce_was_added_never_replaces_a_later_report() {
    Player::start(
        "pipeline p
         submit a,b
         work 9 failing p
         sleep 2
         expire 1000
         pipeline p; total needs=p reduce=fail
         submit a,c
         work
         requeue-old
         work
         compare",
    );
}

#[test]
fn among_unrelated_calls_the_last_report_to_finish_wins() {
    let mut player = Player::start(BLOCKED_REPORT);
    player.play("submit c,d\nwork\nrequeue-old\nwork");
    let expected = player.run_from_scratch(&player.stages, "a,b").unwrap();
    assert_eq!(
        player.project.disk["total-total0"],
        expected["total-total0"]
    );
}

#[test]
fn items_expire_in_steps_also_behind_those_that_must_stay() {
    let join = Stage {
        kind: Kind::Gather {
            per: Scope::Root,
            on_dead: OnDead::Wait,
            fan: None,
        },
        ..stage("join", &["second"])
    };
    let mut bench = Bench::new(&[stage("first", &[]), stage("second", &["first"]), join]);
    let ids = Vec::from_iter((0..=2 * FORGOTTEN_MAX).map(|number| number.to_string()));
    bench.submit(&Vec::from_iter(ids.iter().map(String::as_str)));
    let mut items = Vec::new();
    while items.len() < ids.len() {
        items.extend(bench.claim(100));
    }
    for (index, item) in items.iter().enumerate() {
        // An item with an output stays, because its join waits for the second stage.
        bench.done(
            item,
            if index < FORGOTTEN_MAX {
                &["part"]
            } else {
                &[]
            },
        );
    }

    bench.now += Duration::from_secs(1);
    for changed in [FORGOTTEN_MAX as u64, 1, 0] {
        let reply = bench.ask(Request::Forget(Duration::ZERO));
        assert_eq!(
            reply,
            Reply::Changed(Changed {
                changed,
                next: None
            })
        );
    }
    bench.agrees();
}
