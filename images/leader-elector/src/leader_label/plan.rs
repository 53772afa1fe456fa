//! Decides which pods get or lose the leader's label.

use raft_leases::FencingToken;
use serde::{Deserialize, Serialize};

/// The lease for which a pod was labelled. The pod has it as an annotation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseAnnotation {
    /// The election, with the place where its leases are stored.
    pub(super) election: String,
    pub(super) token: u64,
}

/// A pod that has the leader's label.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LabelledPod {
    pub(super) name: String,
    /// The `resourceVersion` of the pod.
    pub(super) version: String,
    /// `None` if no sidecar has set the label.
    pub(super) mark: Option<LeaseAnnotation>,
}

/// The state of the election, as this sidecar knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leadership {
    /// The application of this pod leads, with this token.
    Here(FencingToken),
    /// The election has no leader, and its last lease had this token.
    Ended(FencingToken),
    /// Another pod leads, or the state is unknown.
    NotHere,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Change<'a> {
    /// Label this sidecar's pod for the lease with this token.
    LabelOwn(FencingToken),
    UnlabelOwn,
    /// Remove the label that a former leader has left behind.
    Unlabel(&'a LabelledPod),
}

/// The changes in their order. Old labels go first, so that a Service never selects two pods.
pub(super) fn changes<'a>(
    labelled: &'a [LabelledPod],
    own_pod: &str,
    election: &str,
    leadership: Leadership,
) -> Vec<Change<'a>> {
    let token_of = |pod: &LabelledPod| {
        let mark = pod.mark.as_ref()?;
        (mark.election == election).then_some(FencingToken(mark.token))
    };
    let has_ended = |token| match leadership {
        Leadership::Here(own_token) => token < own_token,
        Leadership::Ended(last_token) => token <= last_token,
        Leadership::NotHere => false,
    };

    let mut changes = Vec::new();
    for pod in labelled {
        if pod.name != own_pod && token_of(pod).is_some_and(has_ended) {
            changes.push(Change::Unlabel(pod));
        }
    }

    let own = labelled.iter().find(|pod| pod.name == own_pod);
    if let Leadership::Here(token) = leadership {
        if own.and_then(token_of) != Some(token) {
            changes.push(Change::LabelOwn(token));
        }
    } else if own.is_some() {
        changes.insert(0, Change::UnlabelOwn);
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str, mark: Option<(&str, u64)>) -> LabelledPod {
        LabelledPod {
            name: name.to_owned(),
            version: "1".to_owned(),
            mark: mark.map(|(election, token)| LeaseAnnotation {
                election: election.to_owned(),
                token,
            }),
        }
    }

    #[test]
    fn a_new_leader_removes_the_old_label_before_it_sets_its_own() {
        let labelled = [pod("old", Some(("jobs", 6)))];
        assert_eq!(
            changes(&labelled, "own", "jobs", Leadership::Here(FencingToken(7))),
            [
                Change::Unlabel(&labelled[0]),
                Change::LabelOwn(FencingToken(7))
            ]
        );
    }

    #[test]
    fn the_leader_writes_only_if_its_pod_lacks_the_current_token() {
        let labelled = [pod("own", Some(("jobs", 7)))];
        assert_eq!(
            changes(&labelled, "own", "jobs", Leadership::Here(FencingToken(7))),
            []
        );
        assert_eq!(
            changes(&labelled, "own", "jobs", Leadership::Here(FencingToken(9))),
            [Change::LabelOwn(FencingToken(9))]
        );
    }

    #[test]
    fn a_follower_removes_its_own_label_whatever_has_set_it() {
        for mark in [None, Some(("jobs", 7)), Some(("mail", 7))] {
            let labelled = [pod("other", Some(("jobs", 8))), pod("own", mark)];
            assert_eq!(
                changes(&labelled, "own", "jobs", Leadership::NotHere),
                [Change::UnlabelOwn]
            );
        }
    }

    #[test]
    fn a_follower_removes_the_label_of_a_leader_without_a_successor() {
        let labelled = [pod("dead", Some(("jobs", 7)))];
        assert_eq!(
            changes(&labelled, "own", "jobs", Leadership::Ended(FencingToken(7))),
            [Change::Unlabel(&labelled[0])]
        );
    }

    #[test]
    fn labels_of_newer_leases_of_other_elections_and_of_people_stay() {
        let labelled = [
            pod("newer", Some(("jobs", 8))),
            pod("neighbour", Some(("mail", 1))),
            pod("by-hand", None),
        ];
        assert_eq!(
            changes(&labelled, "own", "jobs", Leadership::Ended(FencingToken(7))),
            []
        );
        assert_eq!(
            changes(&labelled, "own", "jobs", Leadership::Here(FencingToken(7))),
            [Change::LabelOwn(FencingToken(7))]
        );
    }
}
