//! Two different jobs that share a lock or an election.

use super::lock::{STANDS_BY, locking};
use super::probe::passes;
use super::record::{RARELY, Volume, stop};
use super::schedule::{EACH_SECOND, FAILED, LEADS_JOB, SUCCEEDED, events, metric};
use super::status::level;
use super::*;

#[test]
fn with_a_lock_a_follower_fails_until_its_job_leads() {
    for (leader_flags, leader_script) in [
        (&[EACH_SECOND][..], "echo other"),
        (&[RARELY], "true"),
        (&[], "read line"),
    ] {
        let volume = Volume::new();
        let mut leader = locking(volume.lock.path(), leader_flags, leader_script);
        until("it leads", || {
            leader.log().concat().contains("this instance leads")
        });
        let states = ["a", "b"].map(|name| volume.state(name));
        let followers = (states.each_ref())
            .map(|state| locking(volume.lock.path(), &[EACH_SECOND, state], "true"));
        for (follower, state) in followers.iter().zip(&states) {
            assert!(
                follower.logged(FAILED)["reason"]
                    .to_string()
                    .contains("its own --lock")
            );
            assert!(!passes(state, &["--last-run"]));
            assert!(passes(state, &["true"]));
        }

        // One follower leads, and the other one sees that.
        stop(&mut leader);
        until("both pass", || {
            states.iter().all(|state| passes(state, &["--last-run"]))
        });
    }
}

#[test]
fn a_replica_of_the_same_job_never_fails() {
    let volume = Volume::new();
    let leader = locking(volume.lock.path(), &[EACH_SECOND], "true");
    leader.logged(LEADS_JOB);
    let follower = locking(volume.lock.path(), &[EACH_SECOND], "true");
    follower.logged(STANDS_BY);
    let runs = events(&leader, SUCCEEDED).len();
    until("three more runs", || {
        events(&leader, SUCCEEDED).len() >= runs + 3
    });
    assert!(events(&follower, FAILED).is_empty());
}

#[test]
fn with_a_sidecar_a_follower_is_trouble_until_its_job_leads() {
    let (sidecar, address) = patient_sidecar(&[]);
    let volume = Volume::new();
    let state = volume.state("follower");
    let mut leader = exec(address, &[RARELY], "true");
    leader.logged(LEADS_JOB);
    let follower = exec(address, &[EACH_SECOND, &state], "true");

    follower.logged(FAILED);
    assert!(!passes(&state, &["--last-run"]));
    assert_eq!(level(&sidecar, "failed run", "another schedule"), "trouble");
    let failing = r#"leader_elector_job_failing{election="jobs"}"#;
    assert_eq!(metric(&sidecar, failing), Some(1.0));

    stop(&mut leader);
    follower.logged(LEADS_JOB);
    until("the failure has ended", || {
        passes(&state, &["--last-run"]) && metric(&sidecar, failing) == Some(0.0)
    });
}
