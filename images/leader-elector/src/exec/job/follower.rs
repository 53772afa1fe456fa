//! Watches the leader while a scheduled job stands by.

use std::time::Duration;

use jiff::Timestamp;
use management::LoggedReasons;
use tokio::time::sleep;

use super::history::History;
use super::results::Results;
use super::rival::{Change, RivalWatch};
use super::timer::{SLEEP_MAX, sleep_until_due};
use crate::exec::arbiter::Arbiter;
use crate::exec::living_leader::{self, LeaderWatch};
use crate::exec::sidecar::Sidecar;
use crate::exec::state_file::PublishedState;
use crate::schedule::Schedule;
use crate::schedule::planner::Planner;

/// Follows the leader after each due time, so that a takeover can name the times that no leader has seen.
pub(super) async fn follow(
    sidecar: &Sidecar<'_>,
    planner: &mut Planner<'_>,
    leader_watch: &mut LeaderWatch,
    results: &Results<'_>,
    mut state_of_newcomer: Option<&PublishedState>,
) -> ! {
    let mut logged_reasons = LoggedReasons::default();
    loop {
        let watched_since = Timestamp::now();
        let had_due_time = planner.time_to_next(watched_since).is_zero();
        leader_watch.wait_for_renewal(sidecar).await;
        planner.note_other_leader(watched_since);

        if had_due_time {
            results.history.send_modify(History::forget_failure);
            results.state.set_run_failed(false);
        }
        if let Some(state) = state_of_newcomer.take() {
            living_leader::announce(state);
        }
        living_leader::compare_jobs(sidecar, &mut logged_reasons).await;
        sleep_until_due(planner).await;
    }
}

/// Fails each due time of a follower that passes while another job leads.
pub(super) async fn watch_for_rival(
    arbiter: &Arbiter<'_>,
    schedule: &Schedule,
    results: &Results<'_>,
) -> ! {
    let mut watch = RivalWatch::new(schedule, Timestamp::now());
    loop {
        match watch.time_to_look(Timestamp::now()) {
            Some(Duration::ZERO) => {}
            Some(time_left) => {
                sleep(time_left.min(SLEEP_MAX)).await;
                continue;
            }
            None => sleep(SLEEP_MAX).await,
        }

        let now = Timestamp::now();
        let election = match arbiter.sidecar() {
            Some(sidecar) => sidecar.election().await,
            None => None,
        };
        match watch.look(now, arbiter.leader_job().await) {
            Some(Change::Blocked(due_times)) => results.note_blocked(due_times, election),
            Some(Change::Freed) => results.note_freed(),
            None => {}
        }
    }
}
