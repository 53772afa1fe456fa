//! Tests of each rule for members whose pods stop or are gone.

use super::super::tests::{NOW, group, kept_up_for, learner, silent, step};
use super::*;

/// A group that follows its pods, in which these members have announced their stop long ago.
fn stopping(voters: &[u64], ids: &[u64]) -> View {
    let pods = Pods {
        running: (1..=10)
            .filter(|id| !ids.contains(id))
            .map(MemberId)
            .collect(),
        stopping: ids.iter().copied().map(MemberId).collect(),
        ..Pods::default()
    };
    View {
        pods: Some(pods),
        ..group(voters)
    }
}

fn leaves_dns(view: &mut View, id: u64) {
    view.pods.as_mut().unwrap().unlisted.insert(MemberId(id));
}

#[test]
fn stopping_voters_lose_their_votes_one_at_a_time_from_the_highest_name() {
    let mut view = stopping(&[1, 2, 3, 9, 10], &[3, 9, 10]);
    assert_eq!(step(&view), "l10");
    view.last_stop = NOW;
    assert_eq!(step(&view), "nothing", "more pods may be about to stop");
}

#[test]
fn at_the_minimum_of_voters_a_stopping_voter_waits_for_a_successor() {
    let mut view = stopping(&[1, 2, 3], &[3, 4]);
    assert_eq!(step(&view), "nothing");
    learner(&mut view, 4, "m4");
    assert_eq!(step(&view), "nothing", "this member is stopping too");
    learner(&mut view, 5, "m5");
    kept_up_for(&mut view, 5, 0);
    assert_eq!(step(&view), "l3 v5");
    silent(&mut view, 2, 5);
    assert_eq!(step(&view), "l2 v5", "a stopping voter can still vote");
}

#[test]
fn a_pod_that_has_just_ended_gets_no_vote() {
    let mut view = stopping(&[1, 2, 3], &[3]);
    learner(&mut view, 4, "m4");
    view.pods.as_mut().unwrap().running.remove(&MemberId(4));
    assert_eq!(step(&view), "nothing");
}

#[test]
fn a_stopping_leader_hands_over_first() {
    assert_eq!(step(&stopping(&[1, 2, 3], &[1])), "yield");
    assert_eq!(step(&stopping(&[1, 2, 3], &[1, 2, 3])), "nothing");
    let mut view = stopping(&[1], &[1]);
    learner(&mut view, 2, "m2");
    assert_eq!(step(&view), "v2");
}

#[test]
fn a_member_is_gone_when_it_is_silent_and_has_left_dns() {
    let mut view = stopping(&[1, 2, 3, 4, 5], &[]);
    leaves_dns(&mut view, 4);
    silent(&mut view, 5, 5);
    assert_eq!(step(&view), "nothing");
    leaves_dns(&mut view, 5);
    assert_eq!(step(&view), "l5");
    view.voters.remove(&MemberId(5));
    view.learners.insert(MemberId(5));
    assert_eq!(step(&view), "r5");
}

#[test]
fn silent_voters_that_dns_still_lists_do_not_block_a_stop() {
    let mut view = stopping(&[1, 2, 3, 4, 5], &[3]);
    silent(&mut view, 4, 5);
    silent(&mut view, 5, 5);
    assert_eq!(step(&view), "l4");
}
