//! Measures how fast an election passes to the next candidate, who waits at another member, when
//! its holder resigns or when the holder's process is killed.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::group::{ElectionLease, Group, MEMBERS, acquire, get};
use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::machine::pause;
use crate::{Bench, Report, child, until, write_file};

/// An application that holds an election for as long as its connection is open. The connection closes
/// when the process exits.
const APPLICATION: &str = r#"exec 3<>"/dev/tcp/127.0.0.1/$1"
printf 'POST /v1/elections/%s/acquire HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n' "$2" >&3
printf 'Content-Type: application/json\r\nContent-Length: 2\r\n\r\n{}' >&3
exec cat <&3
"#;
/// Time for a candidate's request to enter the queue of an election.
const QUEUED_WITHIN: Duration = Duration::from_millis(30);
/// Time limit for the application to become the holder.
const HELD_WITHIN: Duration = Duration::from_secs(10);
/// Time to live that is too long to expire during a measurement.
const TTL: Duration = Duration::from_secs(60);

/// One round: an election is held through one member while a candidate waits at another. The holder
/// releases it; returns how long the candidate then waited.
type Round = fn(&Bench, &Group, usize) -> Result<Duration>;

/// Number of rounds for each event.
const ROUNDS: usize = 100;
/// Each event with its measurement.
const CASES: [(&str, Round); 2] = [
    ("a resignation", resign),
    ("kill -9 of a connected application", crash),
];

/// Measures resignations and crashes.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "A handover is the time until a candidate that waits at another member gets the election. \
         For a killed application it counts from the signal; the kernel then closes the connection.",
    );
    write_file(&bench.dir().join("leads.sh"), APPLICATION)?;
    let mut groups = Group::start_each(bench, &bench.images())?;

    for (event, hand_over) in CASES {
        let rounds = bench.scaled(ROUNDS);
        let results = measure_in_turn(rounds, &mut groups, |group, round, figures| {
            let waited = hand_over(bench, group, round).with_context(|| {
                format!("the handover after {event} failed; {}", group.log_tail())
            })?;
            figures.add("ms", waited.as_secs_f64() * 1e3);
            Ok(())
        })?;
        let case = Case::cost(format!("Handover after {event}"), "ms");
        report.record(case, &results, "ms");
    }
    Ok(())
}

/// Measures from the resignation at one member to the grant at another.
fn resign(_: &Bench, group: &Group, round: usize) -> Result<Duration> {
    let [here, there] = two_members(group, round);
    let election = format!("resigned-{round}");
    let lease = acquire(here, &election, TTL, Duration::ZERO)?;
    await_turn(there, &election, || lease.resign(here))
}

/// Measures from the signal that kills a connected application to the grant at another member.
fn crash(bench: &Bench, group: &Group, round: usize) -> Result<Duration> {
    let [here, there] = two_members(group, round);
    let election = format!("crashed-{round}");
    let arguments = format!("leads.sh {here} {election}");
    let all = &bench.layout.all;
    let application = child::start(Path::new("bash"), &arguments, all, bench.dir());
    until("the application to hold its election", HELD_WITHIN, || {
        let (_, state) = get(here, &format!("/v1/elections/{election}"))?;
        Ok((state["is_leader"] == true).then_some(()))
    })?;
    await_turn(there, &election, || {
        drop(application);
        Ok(())
    })
}

/// Returns the ports of two different members. Every round has another pair.
fn two_members(group: &Group, round: usize) -> [u16; 2] {
    let other = round + 1 + round / MEMBERS % (MEMBERS - 1);
    [round, other].map(|member| group.api(member % MEMBERS))
}

/// Lets a candidate wait for an election, calls `end_lease` to end the holder's lease, and returns
/// the time from there to the grant.
fn await_turn(
    port: u16,
    election: &str,
    end_lease: impl FnOnce() -> Result<()>,
) -> Result<Duration> {
    let (waited, lease) = thread::scope(|scope| {
        let waiting = scope.spawn(|| -> Result<(Instant, ElectionLease)> {
            let lease = acquire(port, election, TTL, Duration::from_secs(30))?;
            Ok((Instant::now(), lease))
        });
        pause(QUEUED_WITHIN);
        ensure!(
            !waiting.is_finished(),
            "the election {election} was free before its holder released it"
        );
        let start = Instant::now();
        end_lease()?;
        let (granted, lease) = waiting.join().ok().with_context(|| {
            format!("the thread that waits for the election {election} panicked")
        })??;
        Ok((granted.saturating_duration_since(start), lease))
    })?;

    lease.resign(port)?;
    Ok(waited)
}
