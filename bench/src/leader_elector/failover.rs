//! Measures how long a group needs to recover when a member is paused (SIGSTOP): until it carries
//! out requests again, and until another candidate gets an election that was held through the
//! paused member.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testing::{Rng, Signal};

use super::group::{CALL_WITHIN, ElectionLease, Group, MEMBERS, acquire, acquire_request};
use crate::comparison::Case;
use crate::figures::{Figures, measure_in_turn};
use crate::http::{Client, request};
use crate::machine::pause;
use crate::{Bench, Report};

/// Number of rounds for each fault.
const ROUNDS: usize = 10;
/// Time between two attempts to send a request to the group.
const ATTEMPT_EVERY: Duration = Duration::from_millis(5);
/// Timeout of an attempt. Later attempts do not wait for it.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(3);
/// Time limit for the group to work again.
const WORKS_WITHIN: Duration = Duration::from_secs(60);
/// Time to live of an election whose holder is cut off.
const TTL: Duration = Duration::from_secs(1);
/// Time between two renewals of this election.
const RENEW_EVERY: Duration = Duration::from_millis(333);

/// Pauses the leader of each group, then the members through which elections are held.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "A member is frozen with SIGSTOP. The group has a new Raft leader when the first request \
         succeeds at another member: leader-elector acquires a free election, and etcd writes a \
         key. Their default Raft election timeouts differ: 450 ms and 1,000 ms.",
    );
    report.note(
        "An election has a new holder when a candidate at another member gets it. The lease lasts \
         1 s, and the old holder renews it every 333 ms until its member is frozen. With a longer \
         lease, the candidate waits longer.",
    );

    let rounds = bench.scaled(ROUNDS);
    let mut groups = Group::start_each(bench, &bench.programs)?;
    let results = measure_in_turn(rounds, &mut groups, pause_leader)?;
    let case = Case::cost("Time to a new Raft leader after the old one freezes", "ms");
    report.record(case, &results, "ms");

    groups.retain(|group| group.is_image);
    let mut rng = Rng::new(1);
    for (member, holder_leads) in [("the Raft leader", true), ("a follower", false)] {
        let results = measure_in_turn(rounds, &mut groups, |group, round, figures| {
            figures.add("ms", pause_holder(group, round, holder_leads, &mut rng)?);
            Ok(())
        })?;
        let label = format!("Time to a new holder after the holder's member freezes: {member}");
        report.record(Case::cost(label, "ms"), &results, "ms");
    }
    Ok(())
}

/// Pauses the leader of the group until a request succeeds at another member, and records how long
/// that takes.
fn pause_leader(group: &mut Group, round: usize, figures: &mut Figures) -> Result<()> {
    let leader = group.leader()?;
    let other = (leader + 1 + round % (MEMBERS - 1)) % MEMBERS;
    let attempt = if group.is_image {
        acquire_request(&format!("free-{round}"), TTL, Duration::ZERO)
    } else {
        let body = json!({ "key": "ZnJlZQ==", "value": "ZnJlZQ==" });
        request("POST", "/v3/kv/put", &body.to_string())
    };

    group.signal(leader, Signal::SIGSTOP)?;
    let recovery = first_success(group.api(other), &attempt);
    group.signal(leader, Signal::SIGCONT)?;

    let recovery = recovery.with_context(|| group.log_tail())?;
    figures.add("ms", recovery.as_secs_f64() * 1e3);
    group.settle()
}

/// Starts a new attempt every few milliseconds, without waiting for earlier ones, until one
/// succeeds.
fn first_success(port: u16, attempt: &[u8]) -> Result<Duration> {
    let start = Instant::now();
    let (success, first_success) = mpsc::channel();
    thread::scope(|scope| {
        while start.elapsed() < WORKS_WITHIN {
            let success = success.clone();
            scope.spawn(move || {
                if succeeds(port, attempt) {
                    // Sending fails after the first success, when the receiver is gone.
                    let _ = success.send(start.elapsed());
                }
            });

            if let Ok(recovery) = first_success.recv_timeout(ATTEMPT_EVERY) {
                return Ok(recovery);
            }
        }
        anyhow::bail!(
            "no request to the member at port {port} has succeeded within {WORKS_WITHIN:?}"
        )
    })
}

/// Whether a member responds to a request with status 200.
fn succeeds(port: u16, request: &[u8]) -> bool {
    let Ok(mut client) = Client::connect(port, ATTEMPT_WITHIN) else {
        return false;
    };
    client.call(request).is_ok_and(|(status, _)| status == 200)
}

/// Pauses the member through which an election is held. Returns the milliseconds until the next
/// candidate holds it.
fn pause_holder(group: &mut Group, round: usize, holder_leads: bool, rng: &mut Rng) -> Result<f64> {
    let leader = group.leader()?;
    let follower = (leader + 1) % MEMBERS;
    let other_follower = (leader + 2) % MEMBERS;
    let holder = if holder_leads { leader } else { follower };
    // If the paused member does not lead, the next candidate waits at the leader in half of the
    // rounds.
    let candidate = if holder_leads {
        follower
    } else if round.is_multiple_of(2) {
        leader
    } else {
        other_follower
    };

    let election = format!("held-{holder_leads}-{round}");
    let lease = acquire(group.api(holder), &election, TTL, Duration::ZERO)?;
    let stop = AtomicBool::new(false);
    let recovery = thread::scope(|scope| {
        let renewing = scope.spawn(|| renew(group.api(holder), &lease, &stop));
        let waiting = scope.spawn(|| -> Result<Instant> {
            acquire(
                group.api(candidate),
                &election,
                TTL,
                Duration::from_secs(30),
            )?;
            Ok(Instant::now())
        });

        // The fault comes at a random time between two renewals.
        pause(RENEW_EVERY * 3 + Duration::from_millis(rng.below(333) as u64));
        let was_waiting = !waiting.is_finished();
        let start = Instant::now();
        group.signal(holder, Signal::SIGSTOP)?;
        let acquired = waiting.join();

        stop.store(true, Relaxed);
        group.signal(holder, Signal::SIGCONT)?;
        // The renewals fail when their member has been paused for longer than their timeout.
        let _ = renewing.join();

        ensure!(
            was_waiting,
            "the election {election} was free before its holder's member was frozen"
        );
        let acquired = acquired.ok().with_context(|| {
            format!("the thread that waits for the election {election} panicked")
        })??;
        Ok(acquired.saturating_duration_since(start))
    })
    .with_context(|| group.log_tail())?;

    group.settle()?;
    Ok(recovery.as_secs_f64() * 1e3)
}

/// Renews a lease until `stop` is set or a request fails.
fn renew(port: u16, lease: &ElectionLease, stop: &AtomicBool) -> Result<()> {
    let mut client = Client::connect(port, CALL_WITHIN)?;
    while !stop.load(Relaxed) {
        pause(RENEW_EVERY);
        client.call(&lease.renew_request())?;
    }
    Ok(())
}
