//! Sends requests to the API server with the `kube` crate, and repeats those that can be repeated.
//!
//! A request without a response is sent again on a new connection, because a proxy or a firewall may have forgotten the
//! old one. Credentials are read again after a 401 response and after a failed connection.

use std::collections::BTreeMap;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context;
use axum::http::Response;
use futures_util::{Stream, StreamExt};
use k8s_openapi::api::coordination::v1::Lease;
use kube::Api;
use kube::api::{ListParams, PostParams, WatchEvent, WatchParams};
use kube::client::ClientBuilder;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};
use tower::util::MapResponseLayer;
use tracing::Dispatch;
use tracing::instrument::WithSubscriber;

use super::KubernetesConfig;
use super::backoff::jitter;
use super::client;
use super::error::Error;
use super::first_access::FirstAccess;
use super::object::Object;
use super::traffic::Traffic;
use crate::backend::NotReady;

/// A read without a response is repeated on a new connection after this time.
const READ_HEDGE_DELAY: Duration = Duration::from_millis(500);
/// A write without a response is repeated on a new connection after a fifth of the lease's time to live, within these
/// limits.
const WRITE_HEDGE_DELAY_MIN: Duration = Duration::from_millis(200);
const WRITE_HEDGE_DELAY_MAX: Duration = Duration::from_secs(1);
/// Pause before a request is repeated that was refused with status 429.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);
/// Pause of all requests if the API server requests a longer pause than [`REFUSED_PAUSE`]. Then the next request tests
/// whether it accepts requests again, because leases would be lost during the whole pause.
const TEST_PAUSE: Duration = Duration::from_secs(1);
/// After a write that is forbidden or finds no namespace, leases count as unavailable for this time.
/// Candidates try again sooner.
const FORBIDDEN_FOR: Duration = Duration::from_secs(30);
/// The `timeoutSeconds` of a watch request.
const WATCH_SECONDS: u32 = 290;
/// Maximum number of objects in one response, and of responses to one list.
const PAGE: u32 = 500;
const PAGES_MAX: usize = 20;

/// The Lease objects of one namespace of the API server.
pub(super) struct Server {
    config: KubernetesConfig,
    /// Empty until the files of a late ServiceAccount have appeared.
    access: OnceLock<Access>,
    /// Counts how often connections have hung. Watches are then started again.
    hangs: watch::Sender<u64>,
    traffic: Arc<Traffic>,
    /// When the API server has last responded, or sent an event.
    last_heard: Mutex<Instant>,
    health: Mutex<Health>,
}

/// The namespace, which never changes, and its current client.
struct Access {
    namespace: String,
    client: Mutex<Client>,
}

/// Whether leases can be acquired and renewed.
struct Health {
    /// Result of the last request.
    last_result: Result<(), NotReady>,
    /// The last refusal of each kind of write because a permission or the namespace is missing. Reads succeed in the
    /// meantime, and do not prove that leases can be acquired.
    forbidden: BTreeMap<Write, (Instant, String)>,
    first_request: FirstAccess,
    first_write: FirstAccess,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Write {
    Create,
    Replace,
}

/// The time limits of one request.
#[derive(Clone, Copy)]
struct Timeouts {
    /// A second copy of the request is sent on a new connection after this time.
    hedge: Duration,
    total: Duration,
}

/// A client with its own connections.
struct Client {
    leases: Api<Lease>,
    /// Changes when `leases` is replaced.
    number: u64,
    /// A client with new connections, while requests of `leases` get no response.
    spare: Option<Api<Lease>>,
}

pub(super) type Events = Pin<Box<dyn Stream<Item = kube::Result<WatchEvent<Lease>>> + Send>>;

// === impl Server ===

impl Server {
    pub(super) fn new(config: &KubernetesConfig) -> anyhow::Result<Self> {
        let health = Health {
            last_result: Err(NotReady(
                "no request to the Kubernetes API server has succeeded yet".to_owned(),
            )),
            forbidden: BTreeMap::new(),
            first_request: FirstAccess::Untried,
            first_write: FirstAccess::Untried,
        };
        let server = Self {
            config: config.clone(),
            access: OnceLock::new(),
            hangs: watch::Sender::new(0),
            traffic: Arc::new(Traffic::new()),
            last_heard: Mutex::new(Instant::now()),
            health: Mutex::new(health),
        };
        if config.late_account.is_none() {
            server.access()?;
        }
        Ok(server)
    }

    /// Creates the first client, unless it exists.
    fn access(&self) -> anyhow::Result<&Access> {
        if let Some(access) = self.access.get() {
            return Ok(access);
        }
        let namespace = self.config.resolve_namespace()?;
        let client = Mutex::new(Client {
            leases: connect(&self.config, &namespace, &self.traffic)?,
            number: 0,
            spare: None,
        });
        Ok(self.access.get_or_init(|| Access { namespace, client }))
    }

    /// Notifies when connections have hung, because a watch may have used one of them.
    pub(super) fn hangs(&self) -> watch::Receiver<u64> {
        self.hangs.subscribe()
    }

    /// The namespace, which is known before the first request is sent.
    pub(super) fn namespace(&self) -> Option<&str> {
        Some(&self.access.get()?.namespace)
    }

    pub(super) fn health(&self) -> Result<(), NotReady> {
        if let Some(reason) = self.traffic.outage() {
            return Err(NotReady(reason));
        }
        let health = self.health.lock();
        health.last_result.clone()?;
        for (refusal_time, reason) in health.forbidden.values() {
            if refusal_time.elapsed() < FORBIDDEN_FOR {
                return Err(NotReady(reason.clone()));
            }
        }
        Ok(())
    }

    /// See [`crate::backend::Backend::access_obstacle`].
    pub(super) fn access_obstacle(&self) -> Option<String> {
        let health = self.health.lock();
        (health.first_request.obstacle()).or_else(|| health.first_write.denial())
    }

    /// Stores that the API server has just responded, or sent an event.
    pub(super) fn record_contact(&self) {
        *self.last_heard.lock() = Instant::now();
    }

    /// Time since the API server has last sent anything.
    pub(super) fn silence(&self) -> Duration {
        self.last_heard.lock().elapsed()
    }

    /// Longest wait for a response that concerns no particular lease.
    pub(super) fn default_timeout(&self) -> Duration {
        client::request_timeout(self.config.ttl)
    }

    fn read_timeouts(&self, ttl: Option<Duration>) -> Timeouts {
        Timeouts {
            hedge: READ_HEDGE_DELAY,
            total: client::request_timeout(ttl.unwrap_or(self.config.ttl)),
        }
    }

    /// Reads an object. `ttl` is the time to live of the lease that the caller holds or wants.
    pub(super) async fn get(&self, name: &str, ttl: Option<Duration>) -> Result<Object, Error> {
        self.object(self.read_timeouts(ttl), |leases| async move {
            leases.get(name).await
        })
        .await
    }

    pub(super) async fn create(&self, new: &Object) -> Result<Object, Error> {
        let params = &PostParams::default();
        let result = self.write(Write::Create, new, |leases| async move {
            leases.create(params, &new.0).await
        });
        match result.await {
            Err(Error::Absent) => {
                let reason = format!(
                    "the Kubernetes namespace {} does not exist; set --election-namespace",
                    self.namespace().unwrap_or_default()
                );
                let refusal = (Instant::now(), reason.clone());
                self.health.lock().forbidden.insert(Write::Create, refusal);
                Err(Error::NoNamespace(reason))
            }
            result => result,
        }
    }

    /// Replaces the object, if it still has the version in `new`.
    pub(super) async fn replace(&self, new: &Object) -> Result<Object, Error> {
        let name = new.name();
        let params = &PostParams::default();
        self.write(Write::Replace, new, |leases| async move {
            leases.replace(name, params, &new.0).await
        })
        .await
    }

    /// Writes an object. If the request was sent twice, the second copy may conflict with the first
    /// one. The write has then succeeded.
    async fn write<F>(
        &self,
        kind: Write,
        new: &Object,
        operation: impl Fn(Api<Lease>) -> F,
    ) -> Result<Object, Error>
    where
        F: Future<Output = kube::Result<Lease>>,
    {
        let ttl = new.lease().map(|lease| lease.ttl);
        let timeouts = Timeouts {
            hedge: (new.duration() / 5).clamp(WRITE_HEDGE_DELAY_MIN, WRITE_HEDGE_DELAY_MAX),
            ..self.read_timeouts(ttl)
        };
        let attempts = AtomicU32::new(0);
        let write = self.object(timeouts, |leases| {
            attempts.fetch_add(1, Ordering::Relaxed);
            operation(leases)
        });
        let result = write.await;
        self.health.lock().first_write.note(access_of(&result));
        match &result {
            Err(Error::Forbidden(reason)) => {
                let refusal = (Instant::now(), reason.clone());
                self.health.lock().forbidden.insert(kind, refusal);
            }
            Ok(_) => {
                self.health.lock().forbidden.remove(&kind);
            }
            Err(_) => {}
        }

        if result != Err(Error::Conflict) || attempts.load(Ordering::Relaxed) < 2 {
            return result;
        }
        match self.get(new.name(), ttl).await {
            Ok(object) if object.renewal_marks() == new.renewal_marks() => Ok(object),
            _ => Err(Error::Conflict),
        }
    }

    /// All Leases of the namespace, as far as the limits go.
    pub(super) async fn list(&self) -> Result<Vec<Lease>, Error> {
        let mut leases = Vec::new();
        let mut params = ListParams::default().limit(PAGE);
        for _ in 0..PAGES_MAX {
            let page_params = &params;
            let page = self
                .request(self.read_timeouts(None), |leases| async move {
                    leases.list(page_params).await
                })
                .await?;
            leases.extend(page.items);
            match page.metadata.continue_ {
                Some(next) if !next.is_empty() => params.continue_token = Some(next),
                _ => break,
            }
        }
        Ok(leases)
    }

    /// Watches a Lease object. Without a version, the watch begins with the current object.
    pub(super) async fn watch(&self, name: &str, version: Option<&str>) -> Result<Events, Error> {
        let params = WatchParams::default().fields(&format!("metadata.name={name}"));
        let params = &params.timeout(WATCH_SECONDS);
        let version = version.unwrap_or_default();
        let events = self.request(self.read_timeouts(None), |leases| async move {
            leases.watch(params, version).await
        });
        Ok(events.await?.boxed())
    }

    /// Sends a request for one object. Its result decides whether this backend is healthy.
    async fn object<F>(
        &self,
        timeouts: Timeouts,
        operation: impl Fn(Api<Lease>) -> F,
    ) -> Result<Object, Error>
    where
        F: Future<Output = kube::Result<Lease>>,
    {
        let result = self.request(timeouts, operation).await;
        self.health.lock().first_request.note(access_of(&result));
        self.health.lock().last_result = match &result {
            Ok(_) | Err(Error::Absent | Error::Conflict | Error::Gone | Error::Refused(_)) => {
                Ok(())
            }
            Err(error) => Err(NotReady(error.to_string())),
        };
        result.and_then(Object::read)
    }

    /// Sends a request, and repeats it if the API server has too many.
    async fn request<T, F>(
        &self,
        timeouts: Timeouts,
        operation: impl Fn(Api<Lease>) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = kube::Result<T>>,
    {
        let access = self
            .access()
            .map_err(|error| Error::NotDone(format!("{error:#}")))?;
        let until = Instant::now() + timeouts.total;
        let mut has_new_token = false;
        loop {
            let permit = self.traffic.admit(until).await?;
            let Ok(result) = timeout_at(until, self.send(access, timeouts.hedge, &operation)).await
            else {
                // The connections of the spare client got no response either, so they are not used again.
                access.client.lock().spare = None;
                return Err(Error::Unknown(
                    "the request to the Kubernetes API server timed out".to_owned(),
                ));
            };
            match result {
                Ok(_) | Err(kube::Error::Api(_)) => {}
                Err(error) => {
                    let has_connection_failed = matches!(error, kube::Error::Service(_));
                    let error = Error::from(error);
                    if has_connection_failed {
                        self.traffic.unreachable(&error.to_string());
                        self.read_credentials_again(access);
                    }
                    return Err(error);
                }
            }
            self.traffic.note_response();
            self.record_contact();
            match result {
                Ok(result) => return Ok(result),
                Err(kube::Error::Api(status)) if status.code == 401 && !has_new_token => {
                    has_new_token = true;
                    self.read_credentials_again(access);
                }
                Err(error) => match Error::from(error) {
                    Error::Busy => {
                        self.traffic.refused();
                        drop(permit);
                        let next_attempt =
                            Instant::now() + REFUSED_PAUSE + jitter(REFUSED_PAUSE / 2);
                        if next_attempt >= until {
                            return Err(Error::Busy);
                        }
                        sleep_until(next_attempt).await;
                    }
                    error => return Err(error),
                },
            }
        }
    }

    /// Lets later requests use the present token and certificates, whose files may have been replaced.
    fn read_credentials_again(&self, access: &Access) {
        if let Ok(leases) = connect(&self.config, &access.namespace, &self.traffic) {
            access.client.lock().replace(leases);
        }
    }

    /// Sends a request, and once more on a new connection if there is no response for `hedge_delay`. The first response
    /// counts.
    async fn send<T, F>(
        &self,
        access: &Access,
        hedge_delay: Duration,
        operation: impl Fn(Api<Lease>) -> F,
    ) -> kube::Result<T>
    where
        F: Future<Output = kube::Result<T>>,
    {
        // The library logs each failure without its cause. Callers log the cause.
        let operation = |leases| operation(leases).with_subscriber(Dispatch::none());
        let (leases, number) = {
            let client = access.client.lock();
            (client.leases.clone(), client.number)
        };
        let mut first = pin!(operation(leases));
        if let Ok(result) = timeout(hedge_delay, &mut first).await {
            return result;
        }
        let Some(leases) = self.other_client(access, number) else {
            return first.await;
        };
        let mut second = pin!(operation(leases));
        let (result, is_second) = tokio::select! {
            result = &mut first => match result {
                Err(kube::Error::Service(_)) => (second.await, true),
                result => (result, false),
            },
            result = &mut second => match result {
                Err(kube::Error::Service(_)) => (first.await, false),
                result => (result, true),
            },
        };
        let has_response = !matches!(result, Err(kube::Error::Service(_)));
        self.replace_client(access, number, is_second && has_response);
        result
    }

    /// Returns a client with other connections than those of the client with this number.
    fn other_client(&self, access: &Access, number: u64) -> Option<Api<Lease>> {
        let mut client = access.client.lock();
        if client.number != number {
            return Some(client.leases.clone());
        }
        if client.spare.is_none() {
            client.spare = connect(&self.config, &access.namespace, &self.traffic).ok();
        }
        client.spare.clone()
    }

    /// Replaces the client with this number by the spare one if its connections hang. Otherwise drops
    /// the spare one.
    fn replace_client(&self, access: &Access, number: u64, hangs: bool) {
        let mut client = access.client.lock();
        if client.number != number {
            return;
        }
        if let Some(leases) = client.spare.take()
            && hangs
        {
            client.replace(leases);
            self.hangs.send_modify(|count| *count += 1);
        }
    }
}

// === impl Client ===

impl Client {
    fn replace(&mut self, leases: Api<Lease>) {
        self.leases = leases;
        self.number += 1;
        self.spare = None;
    }
}

/// Creates a client with the current credentials.
fn connect(
    config: &KubernetesConfig,
    namespace: &str,
    traffic: &Arc<Traffic>,
) -> anyhow::Result<Api<Lease>> {
    let traffic = Arc::clone(traffic);
    let respect_retry_after = move |response: Response<_>| {
        let pause = http_client::retry_after(response.headers());
        if pause.is_some_and(|pause| pause > REFUSED_PAUSE) {
            traffic.pause(TEST_PAUSE);
        }
        response
    };
    let builder = ClientBuilder::try_from(client::settings(config)?)
        .context("setting up the client for the Kubernetes API server failed")?;
    let client = builder
        .with_layer(&MapResponseLayer::new(respect_retry_after))
        .build();
    Ok(Api::namespaced(client, namespace))
}

fn access_of<T>(result: &Result<T, Error>) -> FirstAccess {
    match result {
        Ok(_) | Err(Error::Absent | Error::Conflict) => FirstAccess::Granted,
        Err(Error::Forbidden(reason)) => FirstAccess::Denied(reason.clone()),
        Err(_) => FirstAccess::Unavailable,
    }
}
