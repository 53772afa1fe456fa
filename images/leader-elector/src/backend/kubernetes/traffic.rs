//! Decides when a request may be sent to the API server.
//!
//! All elections of a sidecar share these limits. While the API server cannot be reached, one request at a time tests
//! it, after pauses that grow. After a 429 response (too many requests), fewer requests are sent at the same time.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};

use super::backoff::{RETRY, jitter};
use super::error::Error;

/// The pause is this part of the time that the outage has lasted. So a short outage ends soon enough
/// to renew leases, and a long one causes few attempts.
const PAUSE_PARTS: u32 = 5;
/// The concurrency limit grows by one after this number of responses per allowed request.
const RESPONSES_PER_SLOT: usize = 20;
/// Waiting requests are sent over this time once the API server accepts requests again.
const SPREAD: Duration = Duration::from_millis(300);

/// Limits the requests to the API server.
#[derive(Debug)]
pub(super) struct Traffic {
    state: Mutex<State>,
    /// Wakes all waiting requests, because the API server responds again or its next test may begin.
    changed: Notify,
    /// Wakes one waiting request, because another one has ended.
    ended: Notify,
}

#[derive(Debug)]
struct State {
    /// No request is sent before this moment, if there is one.
    opens_at: Option<Instant>,
    /// `None` while the API server can be reached.
    outage: Option<Outage>,
    in_flight: usize,
    /// Maximum number of requests at the same time. There is no limit before the first 429 response.
    limit: usize,
    /// Responses since the limit has changed.
    responses: usize,
}

#[derive(Debug)]
struct Outage {
    since: Instant,
    reason: String,
    /// Whether a request is testing the API server.
    is_tested: bool,
}

/// Permission to send one request. The request has ended when this is dropped.
#[derive(Debug)]
pub(super) struct Permit<'a> {
    traffic: &'a Traffic,
    is_test: bool,
}

// === impl Traffic ===

impl Traffic {
    pub(super) fn new() -> Self {
        let state = State {
            opens_at: None,
            outage: None,
            in_flight: 0,
            limit: usize::MAX,
            responses: 0,
        };
        Self {
            state: Mutex::new(state),
            changed: Notify::new(),
            ended: Notify::new(),
        }
    }

    /// Waits until a request may be sent.
    ///
    /// # Errors
    /// No request may be sent before `until`. The error says why.
    pub(super) async fn admit(&self, until: Instant) -> Result<Permit<'_>, Error> {
        let delay = jitter(SPREAD);
        loop {
            // This future is created before the state is read, so that it completes at every later change.
            let change = self.changed.notified();
            let opens_at = {
                let mut state = self.state.lock();
                let now = Instant::now();
                let opens_at = match state.opens_at {
                    // During an outage only one request is sent, so there is nothing to spread.
                    Some(opens_at) if state.outage.is_some() => opens_at,
                    Some(opens_at) => opens_at + delay,
                    None => now,
                };
                if now >= until || opens_at >= until {
                    return Err(state.error());
                }
                if opens_at <= now && state.has_capacity() {
                    state.in_flight += 1;
                    let is_test = state.outage.is_some();
                    if let Some(outage) = &mut state.outage {
                        outage.is_tested = true;
                    }
                    return Ok(Permit {
                        traffic: self,
                        is_test,
                    });
                }
                opens_at
            };
            if opens_at > Instant::now() {
                tokio::select! {
                    () = change => {}
                    () = sleep_until(opens_at) => {}
                }
            } else {
                tokio::select! {
                    () = change => {}
                    () = self.ended.notified() => {}
                    () = sleep_until(until) => {}
                }
            }
        }
    }

    /// Ends an outage, because the API server has responded to a request.
    pub(super) fn note_response(&self) {
        let mut state = self.state.lock();
        if state.outage.take().is_some() {
            // The response may have requested a longer pause.
            state.opens_at = state.opens_at.max(Some(Instant::now()));
            self.changed.notify_waiters();
        }
        if state.limit == usize::MAX {
            return;
        }
        state.responses += 1;
        if state.responses >= RESPONSES_PER_SLOT * state.limit {
            state.limit += 1;
            state.responses = 0;
            self.ended.notify_one();
        }
    }

    /// Halves the number of requests at the same time, because the API server has refused one with status
    /// 429.
    pub(super) fn refused(&self) {
        let mut state = self.state.lock();
        state.limit = (state.limit.min(state.in_flight) / 2).max(1);
        state.responses = 0;
    }

    /// Sends no requests for some time, as the API server has requested.
    pub(super) fn pause(&self, pause: Duration) {
        let mut state = self.state.lock();
        state.opens_at = state.opens_at.max(Some(Instant::now() + pause));
    }

    /// Why the API server cannot be reached; `None` if it can.
    pub(super) fn outage(&self) -> Option<String> {
        let state = self.state.lock();
        state.outage.as_ref().map(|outage| outage.reason.clone())
    }

    /// Starts or prolongs an outage, because a connection to the API server failed.
    pub(super) fn unreachable(&self, reason: &str) {
        let mut state = self.state.lock();
        let now = Instant::now();
        if state.outage.is_some() && state.opens_at.is_some_and(|opens_at| now < opens_at) {
            // The request was sent before the last failure, so it does not prolong the outage.
            return;
        }
        let since = state.outage.as_ref().map_or(now, |outage| outage.since);
        let pause = ((now - since) / PAUSE_PARTS).clamp(RETRY.first_pause, RETRY.pause_max);
        state.opens_at = state.opens_at.max(Some(now + pause + jitter(pause / 4)));
        state.outage = Some(Outage {
            since,
            reason: reason.to_owned(),
            is_tested: false,
        });
    }
}

// === impl State ===

impl State {
    fn has_capacity(&self) -> bool {
        match &self.outage {
            Some(outage) => !outage.is_tested,
            None => self.in_flight < self.limit,
        }
    }

    /// The reason why no request may be sent.
    fn error(&self) -> Error {
        match &self.outage {
            Some(outage) => Error::NotDone(outage.reason.clone()),
            None => Error::Busy,
        }
    }
}

// === impl Permit ===

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut state = self.traffic.state.lock();
        state.in_flight -= 1;
        if self.is_test {
            if let Some(outage) = &mut state.outage {
                outage.is_tested = false;
            }
            self.traffic.changed.notify_waiters();
        }
        self.traffic.ended.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits for a permit, and returns it with the time that the wait took on tokio's paused clock.
    async fn admit(traffic: &Traffic) -> (Permit<'_>, Duration) {
        let start = Instant::now();
        let permit = traffic.admit(start + Duration::from_hours(1)).await;
        (permit.unwrap(), start.elapsed())
    }

    #[tokio::test(start_paused = true)]
    async fn pauses_grow_during_an_outage_and_end_with_it() {
        let traffic = Traffic::new();
        let mut pauses = Vec::new();
        for _ in 0..100 {
            traffic.unreachable("connection refused");
            pauses.push(admit(&traffic).await.1.as_millis());
        }
        assert!((250..=313).contains(&pauses[0]), "{pauses:?}");
        assert!(pauses[99] >= 2_000, "{pauses:?}");
        assert!(pauses.iter().all(|&pause| pause <= 2_501), "{pauses:?}");

        traffic.note_response();
        assert!(admit(&traffic).await.1.as_millis() <= 301);
    }

    #[tokio::test(start_paused = true)]
    async fn requests_resume_soon_after_the_pause_that_the_server_has_requested() {
        let traffic = Traffic::new();
        traffic.pause(Duration::from_secs(1));
        let (_, waited) = admit(&traffic).await;
        assert!((1_000..=1_301).contains(&waited.as_millis()), "{waited:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_halves_the_requests_at_a_time_and_one_that_ends_lets_the_next_one_in() {
        let traffic = Traffic::new();
        let mut permits = Vec::new();
        for _ in 0..4 {
            permits.push(admit(&traffic).await.0);
        }
        traffic.refused();

        permits.truncate(2);
        let in_a_minute = Instant::now() + Duration::from_mins(1);
        assert_eq!(traffic.admit(in_a_minute).await.err(), Some(Error::Busy));
        permits.truncate(1);
        assert_eq!(admit(&traffic).await.1, Duration::ZERO);
    }
}
