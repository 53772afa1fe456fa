//! Tests of the creation of groups: when it happens, who takes part, and that only one group can
//! work.

mod simulation;

use std::sync::Arc;

use proptest::prelude::*;

use super::*;
use crate::codec::{CodecError, Reader, Writer};

fn hello(id: u64, name: &str, expected: u16) -> Hello {
    let advertise: Arc<str> = format!("{name}.example:4041").into();
    Hello {
        id,
        name: name.into(),
        witness: false,
        advertise,
        expected,
        group: None,
        pod: None,
    }
}

fn group(ids: &[(u64, &str)]) -> Group {
    let founder = |&(id, name): &(u64, &str)| Founder {
        id,
        name: name.into(),
        witness: false,
    };
    Group::of(ids.iter().map(founder).collect())
}

fn in_group(hello: Hello, group: &Group) -> Hello {
    Hello {
        group: Some(group.clone()),
        ..hello
    }
}

/// The decision of the member `a`, which expects three members.
fn decision_of_a(peers: &[Hello]) -> Decision {
    let answers = peers
        .iter()
        .map(|hello| (hello.id, hello.clone()))
        .collect();
    decide(&hello(1, "a", 3), &answers, 0)
}

#[test]
fn all_founders_found_the_same_group() {
    let all = [hello(7, "a", 3), hello(3, "b", 3), hello(5, "c", 3)];
    let answers = all.iter().map(|hello| (hello.id, hello.clone())).collect();
    let expected = group(&[(3, "b"), (5, "c"), (7, "a")]);
    for own in &all {
        assert_eq!(decide(own, &answers, 0), Decision::Found(expected.clone()));
        assert!(
            matches!(decide(own, &answers, 1), Decision::Wait(_)),
            "an address is silent"
        );
    }
}

#[test]
fn one_founder_is_enough_if_one_is_expected() {
    let own = hello(1, "a", 1);
    let expected = Decision::Found(group(&[(1, "a")]));
    assert_eq!(decide(&own, &Default::default(), 0), expected);
}

#[test]
fn no_group_is_founded_unless_the_members_are_as_expected() {
    let b = hello(2, "b", 3);
    let c = hello(3, "c", 3);
    let d = hello(4, "d", 3);
    let wait = |peers: &[Hello], reason| assert_eq!(decision_of_a(peers), Decision::Wait(reason));
    wait(
        &[],
        "fewer members answer than are needed to found the group",
    );
    wait(
        std::slice::from_ref(&b),
        "fewer members answer than are needed to found the group",
    );
    wait(
        &[b.clone(), c.clone(), d],
        "more members answer than are configured to found the group",
    );
    wait(
        &[b.clone(), hello(3, "c", 5)],
        "the members are configured with different numbers of founders",
    );
    wait(
        &[b.clone(), hello(3, "c", 0)],
        "the members are configured with different numbers of founders",
    );
    wait(
        &[b.clone(), hello(3, "b", 3)],
        "two members have the same name",
    );
    wait(&[b, hello(3, "a", 3)], "two members have the same name");
    let own = hello(1, "a", 0);
    let alone = decide(&own, &Default::default(), 0);
    assert_eq!(
        alone,
        Decision::Wait("no group exists yet, and this member may only join one, not found it")
    );
}

#[test]
fn witnesses_alone_do_not_found_a_group() {
    let own = Hello {
        witness: true,
        ..hello(1, "a", 1)
    };
    let decision = decide(&own, &Default::default(), 0);
    let reason = "all members are witnesses, and a group needs at least one other member";
    assert_eq!(decision, Decision::Wait(reason));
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
        decision_of_a(&[in_group(b.clone(), &other), c.clone()]),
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
        Decision::Wait("the other members belong to different groups")
    );
    let works = decision_of_a(&[in_group(b, &one), in_group(c, &two), in_group(d, &two)]);
    assert_eq!(works, Decision::Join(two));
}

#[test]
fn a_member_detects_that_the_others_are_in_a_new_group() {
    let old = group(&[(1, "a"), (2, "b"), (3, "c")]);
    let new = group(&[(1, "a"), (2, "b"), (4, "c")]);
    let answers = |peers: &[Hello]| {
        peers
            .iter()
            .map(|hello| (hello.id, hello.clone()))
            .collect()
    };
    let b = hello(2, "b", 3);
    let c = hello(4, "c", 3);
    assert!(is_stranded(
        1,
        &old,
        &answers(&[in_group(b.clone(), &new), in_group(c.clone(), &new)])
    ));
    assert!(
        !is_stranded(1, &old, &answers(&[in_group(b.clone(), &new), c.clone()])),
        "no majority"
    );
    let third = in_group(hello(3, "c", 3), &old);
    assert!(
        !is_stranded(
            1,
            &old,
            &answers(&[in_group(b, &new), in_group(c, &new), third])
        ),
        "its own works"
    );
    assert!(!is_stranded(1, &old, &answers(&[])));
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
            let founder = |(id, name): (u64, String)| Founder { id, name: name.into(), witness };
            Group::of(founders.into_iter().map(founder).collect())
        });
        let hello = Hello { witness, group, ..hello(id, &name, expected) };
        prop_assert_eq!(Hello::from_bytes(&hello.to_bytes()), Ok(hello.clone()));
        let identity = Identity { id, name: hello.name, group: hello.group };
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
fn the_state_of_a_pod_is_sent_only_to_members_that_can_read_it() {
    let plain = hello(1, "a", 3);
    let pod = PodState {
        is_stopping: true,
        has_quorum: false,
        contacts: vec![(2, "10.0.0.2:4041".into())],
    };
    let in_pod = Hello {
        pod: Some(pod),
        ..plain.clone()
    };
    assert_eq!(in_pod.to_bytes_in(1), plain.to_bytes());
    assert_eq!(Hello::from_bytes(&in_pod.to_bytes_in(2)), Ok(in_pod));
}

#[test]
fn member_id_zero_and_duplicate_founders_are_refused() {
    let mut zero = hello(0, "a", 1);
    assert_eq!(Hello::from_bytes(&zero.to_bytes()), Err(CodecError::Number));
    let mut twice = group(&[(1, "a")]);
    twice.founders.push(twice.founders[0].clone());
    zero.id = 1;
    assert_eq!(
        Hello::from_bytes(&in_group(zero, &twice).to_bytes()),
        Err(CodecError::Order)
    );
}
