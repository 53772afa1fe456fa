//! Members that speak different versions of the peer protocol.

use super::*;

const SECRET: &str = "a secret of sixteen";

fn versions(oldest: u16, newest: u16) -> Versions {
    Versions { oldest, newest }
}

async fn node(id: u64, name: &'static str, versions: Versions) -> Node {
    let hello = hello(id, name, Some(group(1)));
    Node::speaking(versions, hello, name, secret(SECRET)).await
}

/// The version on which the connection from one member to another has agreed.
fn agreed(from: &Node, to: u64) -> u16 {
    from.outbox.shared.route(MemberId(to)).unwrap().version()
}

#[tokio::test]
async fn a_group_is_upgraded_member_by_member() {
    // A member of this release, one of the next, and another one of the next.
    let current = node(1, "current", Versions::OWN).await;
    let newest = PROTOCOL_VERSION + 1;
    let next = versions(PROTOCOL_VERSION, newest);
    let mut nodes = vec![
        current,
        node(2, "next", next).await,
        node(3, "other", next).await,
    ];

    // This also checks that no connection is refused.
    all_talk(&mut nodes).await;
    assert_eq!(agreed(&nodes[0], 2), PROTOCOL_VERSION);
    assert_eq!(agreed(&nodes[1], 1), PROTOCOL_VERSION);
    assert_eq!(agreed(&nodes[1], 3), newest);
    assert_eq!(agreed(&nodes[2], 2), newest);
}

#[tokio::test]
async fn members_without_a_common_version_report_their_versions() {
    let mut old = node(1, "old", versions(1, 2)).await;
    let new = node(2, "new", versions(3, 4)).await;
    old.find(&[new.address]);
    old.refuses(Refused::Version).await;
    new.refuses(Refused::Version).await;
    old.knows(|known| known.hellos.is_empty() && known.unreachable.len() == 1)
        .await;

    let failure = Failure::Version {
        ours: versions(1, 2),
        theirs: versions(3, 4),
    };
    let text = failure.to_string();
    assert!(text.contains("speaks versions 3 to 4"), "{text}");
    assert!(text.contains("this one versions 1 to 2"), "{text}");
}
