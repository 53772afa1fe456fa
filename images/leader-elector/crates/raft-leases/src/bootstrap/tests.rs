//! Tests of the creation of groups: when it happens, who takes part, and that only one group can
//! work.

mod fence;
mod simulation;

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::Boottime;
use crate::codec::{CodecError, Reader, Writer};

fn hello(id: u64, name: &str, expected: u16) -> Hello {
    let advertise: Arc<str> = format!("{name}.example:4041").into();
    Hello {
        id: MemberId(id),
        name: name.into(),
        witness: false,
        advertise,
        expected,
        group: None,
        pod: None,
        log: None,
        fencing: FencingState::default(),
    }
}

fn group(ids: &[(u64, &str)]) -> Group {
    let founder = |&(id, name): &(u64, &str)| Founder {
        id: MemberId(id),
        name: name.into(),
        witness: false,
    };
    Group::of(ids.iter().map(founder).collect())
}

/// A member of a group without a quorum.
fn in_group(hello: Hello, group: &Group) -> Hello {
    Hello {
        group: Some(group.clone()),
        ..hello
    }
}

/// A member of a group that grants leases.
fn granting(hello: Hello, group: &Group) -> Hello {
    let mut hello = in_group(hello, group);
    hello.fencing.rank = Some(1);
    hello
}

/// Connected members that are all in the peer list.
fn listed(peers: &[Hello]) -> KnownPeers {
    KnownPeers {
        hellos: peers.iter().map(|it| (it.id, it.clone())).collect(),
        listed: peers.iter().map(|it| it.id).collect(),
        ..KnownPeers::default()
    }
}

fn at(seconds: u64) -> Boottime {
    Boottime(Duration::from_secs(seconds))
}

fn decide(own: &Hello, known: &KnownPeers) -> Decision {
    Bootstrap::new(Duration::ZERO).decide(at(0), &mut own.clone(), known)
}

/// The decision of the member `a`, which expects three members.
fn decision_of_a(peers: &[Hello]) -> Decision {
    decide(&hello(1, "a", 3), &listed(peers))
}

/// Four members that expect three, and have exchanged their proposals.
fn agreeing_founders() -> [Hello; 4] {
    let mut all = [(7, "a"), (3, "b"), (5, "c"), (9, "d")].map(|(id, name)| hello(id, name, 3));
    let known = listed(&all);
    for own in &mut all {
        let decision = Bootstrap::new(Duration::ZERO).decide(at(0), own, &known);
        assert!(
            matches!(decision, Decision::Wait(_)),
            "the others have not agreed yet"
        );
    }
    all
}

#[test]
fn all_listed_members_bootstrap_the_same_group() {
    let all = agreeing_founders();
    let expected = group(&[(3, "b"), (5, "c"), (7, "a"), (9, "d")]);
    for own in &all {
        assert_eq!(
            decide(own, &listed(&all)),
            Decision::Found(expected.clone())
        );
    }
    let partial_list = listed(&all[..3]);
    assert!(matches!(decide(&all[0], &partial_list), Decision::Wait(_)));
}

#[test]
fn a_silent_address_restarts_the_delay_of_a_bootstrap() {
    let all = agreeing_founders();
    let mut bootstrap = Bootstrap::new(Duration::from_secs(8));
    for (time, unreachable_count, is_founded) in [
        (0, 0, false),
        (8, 1, false),
        (9, 0, false),
        (16, 0, false),
        (17, 0, true),
    ] {
        let known = KnownPeers {
            unreachable: vec!["c:4041".to_owned(); unreachable_count],
            ..listed(&all)
        };
        let decision = bootstrap.decide(at(time), &mut all[0].clone(), &known);
        assert_eq!(matches!(decision, Decision::Found(_)), is_founded, "{time}");
    }
}

#[test]
fn one_founder_is_enough_if_one_is_expected() {
    let own = hello(1, "a", 1);
    let expected = Decision::Found(group(&[(1, "a")]));
    assert_eq!(decide(&own, &listed(&[])), expected);
}

#[test]
fn no_group_is_founded_unless_the_members_are_as_expected() {
    let b = hello(2, "b", 3);
    let wait = |peers: &[Hello], reason| {
        assert_eq!(decision_of_a(peers), Decision::Wait(WaitReason(reason)))
    };
    wait(&[], "too few members are reachable to bootstrap the group");
    wait(
        std::slice::from_ref(&b),
        "too few members are reachable to bootstrap the group",
    );
    wait(
        &[b.clone(), hello(3, "c", 5)],
        "the members are configured with different values of --expect",
    );
    wait(
        &[b.clone(), hello(3, "c", 0)],
        "the members are configured with different values of --expect",
    );
    wait(
        &[b.clone(), hello(3, "b", 3)],
        "two members have the same name",
    );
    wait(&[b, hello(3, "a", 3)], "two members have the same name");
    let own = hello(1, "a", 0);
    let alone = decide(&own, &listed(&[]));
    assert_eq!(
        alone,
        Decision::Wait(WaitReason(
            "no group exists yet, and this member may join one but not bootstrap it"
        ))
    );
}

#[test]
fn witnesses_alone_do_not_found_a_group() {
    let own = Hello {
        witness: true,
        ..hello(1, "a", 1)
    };
    let decision = decide(&own, &listed(&[]));
    let reason = "all members are witnesses, and a group needs at least one other member";
    assert_eq!(decision, Decision::Wait(WaitReason(reason)));
}

#[test]
fn an_existing_group_is_preferred_to_founding_one() {
    let mine = group(&[(1, "a"), (2, "b"), (3, "c")]);
    let other = group(&[(8, "a"), (9, "b")]);
    let b = hello(2, "b", 3);
    let c = hello(3, "c", 3);
    assert_eq!(
        decision_of_a(&[in_group(b.clone(), &mine), c.clone()]),
        Decision::Adopt(mine.clone())
    );
    assert_eq!(
        decision_of_a(&[granting(b.clone(), &other), c.clone()]),
        Decision::Join(other.clone())
    );
    let both = decision_of_a(&[in_group(b, &mine), in_group(c, &other)]);
    assert_eq!(both, Decision::Adopt(mine), "it counts on this member");
}

#[test]
fn of_two_groups_the_one_that_works_is_joined() {
    let one = group(&[(7, "b"), (8, "c")]);
    let two = group(&[(8, "c"), (9, "d")]);
    let b = hello(7, "b", 2);
    let c = hello(8, "c", 2);
    let d = hello(9, "d", 2);
    let none = decision_of_a(&[in_group(b.clone(), &one), in_group(d.clone(), &two)]);
    assert_eq!(
        none,
        Decision::Wait(WaitReason("the other members belong to different groups"))
    );
    let works = decision_of_a(&[in_group(b, &one), granting(c, &two), granting(d, &two)]);
    assert_eq!(works, Decision::Join(two));
}

#[test]
fn the_group_id_depends_on_the_founders_but_not_on_their_order() {
    let one = group(&[(1, "a"), (2, "b")]);
    assert_eq!(one.id, group(&[(2, "b"), (1, "a")]).id);
    assert_ne!(one.id, group(&[(1, "a"), (2, "c")]).id);
    assert_ne!(one.id, group(&[(1, "a"), (3, "b")]).id);
    assert_ne!(one.id, group(&[(1, "ab"), (2, "")]).id);
    assert_eq!(
        one.id.to_string(),
        "c2a08beb3b6c2b10d531efc860ad90ff",
        "it is stored on disks"
    );
}

proptest! {
    #[test]
    fn hellos_round_trip(
        id in 1u64.., name in ".{0,20}", witness: bool, expected: u16,
        founders in prop::option::of(prop::collection::vec((any::<u64>(), ".{0,9}"), 0..9)),
    ) {
        let group = founders.map(|founders| {
            let founder = |(id, name): (u64, String)| Founder { id: MemberId(id), name: name.into(), witness };
            Group::of(founders.into_iter().map(founder).collect())
        });
        let hello = Hello { witness, group, ..hello(id, &name, expected) };
        prop_assert_eq!(Hello::from_bytes(&hello.to_bytes()), Ok(hello.clone()));
        let identity = Identity { id: MemberId(id), name: hello.name, group: hello.group };
        let mut writer = Writer::default();
        identity.write(&mut writer);
        prop_assert_eq!(Identity::read(&mut Reader::new(&writer.bytes)), Ok(identity));
    }

    #[test]
    fn arbitrary_bytes_are_refused_or_round_trip(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
        if let Ok(hello) = Hello::from_bytes(&bytes) {
            prop_assert_eq!(hello.to_bytes(), bytes);
        }
    }
}

#[test]
fn the_optional_parts_of_a_hello_are_read_in_any_combination() {
    let pod = PodState {
        is_stopping: true,
        has_quorum: false,
        contacts: vec![(MemberId(2), "10.0.0.2:4041".into())],
    };
    let fencing = FencingState {
        group_name: Some("shop".into()),
        proposal: GroupId(u128::MAX - 1),
        rank: Some(7),
        sees_higher_rank: true,
    };
    let log = LogState {
        generation: Some(Generation::of(1 << 50, 1 << 33)),
        superseded_token: FencingToken(9),
        superseded_leases: vec![(ElectionDigest::of("jobs"), Duration::from_secs(3))],
        is_split: true,
        silent: vec![MemberId(2)],
    };
    for pod in [None, Some(pod)] {
        for log in [None, Some(log.clone())] {
            let sent = Hello {
                fencing: fencing.clone(),
                log,
                pod: pod.clone(),
                ..hello(1, "a", 3)
            };
            assert_eq!(Hello::from_bytes(&sent.to_bytes()), Ok(sent));
        }
    }
}

#[test]
fn member_id_zero_and_duplicate_founders_are_refused() {
    let mut zero = hello(0, "a", 1);
    assert_eq!(Hello::from_bytes(&zero.to_bytes()), Err(CodecError::Number));
    let mut twice = group(&[(1, "a")]);
    twice.founders.push(twice.founders[0].clone());
    zero.id = MemberId(1);
    assert_eq!(
        Hello::from_bytes(&in_group(zero, &twice).to_bytes()),
        Err(CodecError::Order)
    );
}
