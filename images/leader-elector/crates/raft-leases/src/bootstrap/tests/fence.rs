//! Tests of two groups that meet.

use super::*;
use crate::FencingToken;
use crate::status::Status;

/// A seed of the group that `founder` has bootstrapped.
struct Seed {
    hello: Hello,
    fence: Fence,
}

impl Seed {
    fn new(id: u64, founder: u64) -> Self {
        Self {
            hello: in_group(hello(id, "any", 3), &group(&[(founder, "founder")])),
            fence: Fence::new(Duration::from_secs(8)),
        }
    }

    /// `last_token` is `None` while the group has no leader.
    fn is_fenced(&mut self, time: u64, last_token: Option<u64>, peer: &Self) -> bool {
        let known = listed(&[self.hello.clone(), peer.hello.clone()]);
        let status = Status {
            leader: last_token.map_or(MemberId::NONE, |_| self.hello.id),
            voters: vec![self.hello.id],
            applied: 1,
            ..Status::default()
        };
        let fenced = self.fence.update(
            at(time),
            &mut self.hello,
            &known,
            &status,
            FencingToken(last_token.unwrap_or(0)),
        );
        fenced.is_some()
    }
}

const LOW: Option<u64> = Some(1 << 20);
const HIGH: Option<u64> = Some(2 << 20);

#[test]
fn one_contact_fences_the_whole_group_with_the_lower_tokens() {
    let mut winner = Seed::new(1, 1);
    let mut loser = Seed::new(2, 2);
    let mut distant_loser = Seed::new(3, 2);
    for time in 0..2 {
        assert!(!winner.is_fenced(time, HIGH, &loser));
        assert!(loser.is_fenced(time, LOW, &winner));
        assert!(distant_loser.is_fenced(time, LOW, &loser));
    }
}

#[test]
fn exactly_one_of_two_groups_with_equal_tokens_is_fenced() {
    let mut one = Seed::new(1, 1);
    let mut other = Seed::new(2, 2);
    one.is_fenced(0, LOW, &other);
    assert_ne!(other.is_fenced(0, LOW, &one), one.is_fenced(0, LOW, &other));
}

#[test]
fn the_fence_outlasts_the_leases_of_a_winner_that_loses_its_quorum() {
    let mut winner = Seed::new(1, 1);
    let mut loser = Seed::new(2, 2);
    winner.is_fenced(0, HIGH, &loser);
    loser.is_fenced(0, LOW, &winner);

    assert!(!winner.is_fenced(1, None, &loser));
    assert!(loser.is_fenced(7, LOW, &winner));
    assert!(!loser.is_fenced(8, LOW, &winner));
}
