//! Runs the lookups of one host name: periodically, before a connection is opened, and before it is used.
//!
//! The lookup before connecting finds a server that has moved. The one after connecting closes a race: while a server
//! is down, another one can take its address between a lookup and the connection.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::lookup::{LOOKUP_WITHIN, OUTAGE_WAIT_MAX, has_spare_threads, look_up, look_up_blocking};
use crate::state::{Arrival, State};

/// Minimum pause between periodic lookups, and the pause while the name has no address.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// Minimum pause between the lookups for a server that is down, which must not flood the DNS server.
const RETRY_PAUSE: Duration = Duration::from_millis(250);
/// Connections that are accepted within this time share a running lookup.
const SHARED_FOR: Duration = Duration::from_millis(20);
/// How long a name outlives a late response, for a caller that creates the name anew for each attempt.
const KEPT_AFTER_LATE_RESPONSE: Duration = Duration::from_mins(1);
/// Maximum number of concurrent lookups per name.
const RUNNING_MAX: usize = 4;

/// All names that the process uses.
static NAMES: Mutex<BTreeMap<String, Weak<Name>>> = Mutex::new(BTreeMap::new());

/// A way to resolve a name, such as by SRV records.
pub type Lookup = fn(String) -> Pin<Box<dyn Future<Output = io::Result<Vec<SocketAddr>>> + Send>>;

/// A configured `host:port` with its addresses. The async methods need a tokio runtime.
#[derive(Debug)]
pub struct Name {
    text: String,
    /// `None` for an IP address.
    lookup: Option<Lookup>,
    state: watch::Sender<State>,
    tasks: Mutex<JoinSet<()>>,
}

impl Name {
    /// The name `host:port`. All users of the same text share its addresses and lookups.
    #[must_use]
    pub fn new(text: &str) -> Arc<Name> {
        Name::with_lookup(text, |name| Box::pin(async move { look_up(&name).await }))
    }

    /// Like [`Name::new`], for a name that gets no new connection while DNS says that it does not exist.
    #[must_use]
    pub fn existing(text: &str) -> Arc<Name> {
        let name = Name::new(text);
        name.update(|state| state.must_exist = true);
        name
    }

    /// Like [`Name::new`], with another way to resolve the name.
    #[must_use]
    pub fn with_lookup(text: &str, lookup: Lookup) -> Arc<Name> {
        let mut names = NAMES.lock();
        if let Some(name) = names.get(text).and_then(Weak::upgrade) {
            return name;
        }

        let fixed: Option<SocketAddr> = text.parse().ok();
        let mut state = State::default();
        state.addresses.replace(fixed.as_slice());
        let name = Arc::new(Name {
            text: text.to_owned(),
            lookup: fixed.is_none().then_some(lookup),
            state: watch::Sender::new(state),
            tasks: Mutex::default(),
        });
        if fixed.is_none() {
            names.retain(|_, name| name.strong_count() > 0);
            names.insert(text.to_owned(), Arc::downgrade(&name));
        }
        name
    }

    /// The name as `host:port`.
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// The known addresses. The first one stays first for as long as DNS returns it, or until [`Name::try_last`].
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.state.borrow().addresses.all()
    }

    /// Whether no lookup has ended yet.
    pub fn is_new(&self) -> bool {
        self.state.borrow().ended.is_none()
    }

    /// Whether a connection to this address needs no lookup.
    pub fn is_trusted(&self, address: SocketAddr) -> bool {
        let state = self.state.borrow();
        self.lookup.is_none() || (state.addresses.is_trusted(address) && !state.is_gone())
    }

    /// For how long lookups have returned only other addresses. `None` if the name has this one.
    pub fn absent_for(&self, address: SocketAddr) -> Option<Duration> {
        let state = self.state.borrow();
        if state.addresses.all().contains(&address) {
            return None;
        }
        Some(
            state
                .departures
                .iter()
                .find(|(former, _)| *former == address)
                .map_or(Duration::MAX, |(_, since)| since.elapsed()),
        )
    }

    /// Records that connecting to this address has failed, so that the next connection begins with another one.
    pub fn try_last(&self, address: SocketAddr) {
        self.lose(address);
        self.update(|state| state.addresses.try_last(address));
    }

    /// Records that a connection to this address has failed, or that the server has closed it unexpectedly.
    pub fn lose(&self, address: SocketAddr) {
        self.update(|state| state.is_urgent |= state.addresses.lose(address));
    }

    /// Begins a lookup, unless one has just begun, or is running and not late yet.
    pub fn refresh(self: &Arc<Self>) {
        self.start_lookup(|state, age| {
            state.ended >= state.started && (state.is_urgent || age >= RETRY_PAUSE)
        });
    }

    /// The addresses for a new connection, after waiting at most `wait_max` for a lookup.
    ///
    /// # Errors
    /// The name has no usable address.
    pub async fn resolve(self: &Arc<Self>, wait_max: Duration) -> io::Result<Vec<SocketAddr>> {
        self.refresh();
        self.wait_for_lookup(wait_max).await;
        self.usable()
    }

    /// Like [`Name::resolve`], for a thread without a runtime.
    ///
    /// # Errors
    /// The name has no usable address.
    pub fn resolve_blocking(&self) -> io::Result<Vec<SocketAddr>> {
        let started = Instant::now();
        self.record(started, look_up_blocking(&self.text), Arrival::InTime);
        self.usable()
    }

    /// Whether a connection that `address` has just accepted leads to this name. Waits at most twice `wait_max`.
    pub async fn confirm(self: &Arc<Self>, address: SocketAddr, wait_max: Duration) -> bool {
        if !self.is_trusted(address) {
            self.start_fresh_lookup();
            self.wait_for_lookup(wait_max).await;
            if self.state.borrow().is_failing {
                self.resolve_rivals(address, wait_max).await;
            }
        }
        self.update(|state| state.addresses.accept(address));
        self.is_usable(address)
    }

    /// Runs `connecting`, which opens a connection to `address`, and then [`Name::confirm`] or [`Name::lose`].
    ///
    /// # Errors
    /// Connecting has failed, or the address does not belong to the name.
    pub async fn connect<T>(
        self: &Arc<Self>,
        address: SocketAddr,
        wait_max: Duration,
        connecting: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        if self.is_usable(address) {
            let connection = connecting.await.inspect_err(|_| self.lose(address))?;
            if self.confirm(address, wait_max).await {
                return Ok(connection);
            }
        }
        let message = format!("{} has left this address", self.text);
        Err(io::Error::new(io::ErrorKind::HostUnreachable, message))
    }

    /// Resolves the name every `interval`, and calls `changed` with its first addresses and after each change.
    /// Never returns.
    pub async fn follow(
        self: &Arc<Self>,
        interval: Duration,
        mut changed: impl FnMut(Vec<SocketAddr>),
    ) {
        let report_changes = async {
            let mut states = self.state.subscribe();
            let mut reported = Vec::new();
            while states
                .wait_for(|it| it.addresses.all() != reported)
                .await
                .is_ok()
            {
                reported = self.addresses();
                changed(reported.clone());
            }
        };
        tokio::join!(self.resolve_periodically(interval), report_changes);
    }

    async fn resolve_periodically(self: &Arc<Self>, interval: Duration) {
        while self.lookup.is_some() {
            let has_address = self.resolve(LOOKUP_WITHIN).await.is_ok();
            // The jitter keeps processes that have started together from querying DNS together.
            let jitter = f64::from(getrandom::u32().unwrap_or(0)) / f64::from(u32::MAX) / 10.0;
            let pause = interval.mul_f64(1.0 - jitter).max(PAUSE_MIN);
            sleep(if has_address { pause } else { PAUSE_MIN }).await;
        }
    }

    /// Resolves the other names that could have moved to `address`.
    async fn resolve_rivals(&self, address: SocketAddr, wait_max: Duration) {
        let mut rivals = self.others();
        rivals.retain(|other| {
            let addresses = other.addresses();
            addresses.is_empty() || addresses.iter().any(|it| it.port() == address.port())
        });
        for rival in &rivals {
            rival.start_fresh_lookup();
        }
        let waits: Vec<_> = rivals
            .iter()
            .map(|it| it.wait_for_lookup(wait_max))
            .collect();
        for wait in waits {
            wait.await;
        }
    }

    /// Begins a lookup although an older one may still hang.
    fn start_fresh_lookup(self: &Arc<Self>) {
        self.start_lookup(|state, age| state.ended >= state.started || age >= SHARED_FOR);
    }

    /// Begins a lookup if `is_due`, which gets the time since the latest one began.
    fn start_lookup(self: &Arc<Self>, is_due: impl Fn(&State, Duration) -> bool) {
        let Some(lookup) = self.lookup else { return };
        let started = self.update(|state| {
            if state.started.is_some_and(|it| !is_due(state, it.elapsed())) {
                return None;
            }
            if state.running > 0 && (state.running >= RUNNING_MAX || !has_spare_threads()) {
                return None;
            }
            state.running += 1;
            state.is_urgent = false;
            // The start identifies a lookup, so it must differ from the previous one.
            let earliest = state.started.map(|it| it + Duration::from_nanos(1));
            state.started = earliest.max(Some(Instant::now()));
            state.started
        });
        let Some(started) = started else { return };

        let running = lookup(self.text.clone());
        let mut tasks = self.tasks.lock();
        while tasks.try_join_next().is_some() {}
        tasks.spawn(Arc::clone(self).await_lookup(started, running));
    }

    /// Waits for a lookup, however long it takes, and stores its result.
    async fn await_lookup(
        self: Arc<Self>,
        started: Instant,
        mut running: impl Future<Output = io::Result<Vec<SocketAddr>>> + Unpin,
    ) {
        if let Ok(result) = timeout(LOOKUP_WITHIN, &mut running).await {
            return self.finish_lookup(started, result, Arrival::InTime);
        }
        self.update(|state| state.note_delay(&self.text, started));
        self.end_waits(started);

        let result = running.await;
        let has_succeeded = result.is_ok();
        self.finish_lookup(started, result, Arrival::Late);
        if has_succeeded {
            sleep(KEPT_AFTER_LATE_RESPONSE).await;
        }
    }

    fn finish_lookup(
        &self,
        started: Instant,
        result: io::Result<Vec<SocketAddr>>,
        arrival: Arrival,
    ) {
        self.update(|state| state.running -= 1);
        for contested in self.record(started, result, arrival) {
            contested.start_fresh_lookup();
        }
    }

    /// Waits for the lookup that is the latest at the time of this call, until `wait_max` after its start.
    fn wait_for_lookup(&self, mut wait_max: Duration) -> impl Future<Output = ()> {
        let mut states = self.state.subscribe();
        let state = self.state.borrow();
        let started = state.started;
        if state.is_failing && !state.addresses.all().is_empty() && !state.is_gone() {
            wait_max = wait_max.min(OUTAGE_WAIT_MAX);
        }
        let deadline = started.unwrap_or_else(Instant::now) + wait_max;

        async move {
            let ended = states.wait_for(|state| state.ended >= started);
            if timeout_at(deadline, ended).await.is_err() {
                self.update(|state| state.is_failing |= state.ended < started);
            }
        }
    }

    /// Stores the result of a lookup. Returns the other names that have an address to which this one has moved.
    fn record(
        &self,
        started: Instant,
        result: io::Result<Vec<SocketAddr>>,
        arrival: Arrival,
    ) -> Vec<Arc<Name>> {
        let new = self.update(|state| state.take_result(&self.text, started, result, arrival));
        let mut contested = if new.is_empty() {
            Vec::new()
        } else {
            self.others()
        };
        contested.retain(|other| other.update(|state| state.addresses.contest(&new)));

        // Callers that wait for this lookup must find the other names updated.
        self.end_waits(started);
        contested
    }

    /// Wakes the callers that wait for the lookup that began at this time, and those that follow the addresses.
    fn end_waits(&self, started: Instant) {
        self.state
            .send_modify(|state| state.ended = state.ended.max(Some(started)));
    }

    fn is_usable(&self, address: SocketAddr) -> bool {
        self.usable().is_ok_and(|usable| usable.contains(&address))
    }

    fn usable(&self) -> io::Result<Vec<SocketAddr>> {
        let state = self.state.borrow();
        let addresses = if state.is_failing {
            state.addresses.uncontested()
        } else {
            state.addresses.all()
        };
        if addresses.is_empty() || state.is_gone() {
            let error = state.error.as_deref().unwrap_or("DNS has not responded");
            return Err(io::Error::new(io::ErrorKind::NotFound, error));
        }
        Ok(addresses)
    }

    fn others(&self) -> Vec<Arc<Name>> {
        let names = NAMES.lock();
        names
            .values()
            .filter_map(Weak::upgrade)
            .filter(|other| other.text != self.text)
            .collect()
    }

    /// Changes the state without waking the tasks that wait for a lookup.
    fn update<T: Default>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let mut result = T::default();
        self.state.send_if_modified(|state| {
            result = change(state);
            false
        });
        result
    }
}
