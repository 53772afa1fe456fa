//! An API server that supports only Lease objects.
//!
//! The server behaves like that of Kubernetes: all objects share one growing version, replacing another
//! version is a conflict, and a watch can begin at any version that was not compacted. Tests can switch
//! faults on.

mod store;

use std::collections::HashSet;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use serde_json::{Value, json};
use testing::server::{Request, Server, respond};

use store::{Refusal, Store};

const PREFIX: &str = "/apis/coordination.k8s.io/v1/namespaces/ns/leases";

/// The faults that are switched on.
#[derive(Debug, Default)]
pub(crate) struct Faults {
    /// Requests are read but get no response, and watches have no events.
    pub(crate) silent: bool,
    /// Watches and lists are forbidden, as for a role that has only get, create and update.
    pub(crate) no_watch: bool,
    /// All requests are forbidden.
    pub(crate) forbidden: bool,
    /// This number of writes is carried out, but gets status 504.
    pub(crate) lost_responses: usize,
    /// This number of requests gets status 500 and is not carried out.
    pub(crate) errors: usize,
    /// All requests get status 429. The value is that of `Retry-After` in seconds.
    pub(crate) busy: Option<u64>,
    /// Requests with another token get status 401.
    pub(crate) token: Option<String>,
    /// The namespace does not exist.
    pub(crate) no_namespace: bool,
    /// Connections are closed without a response.
    pub(crate) away: bool,
    /// Each request waits for this time before it is served.
    pub(crate) delay: Duration,
    /// Lease objects cannot be created.
    pub(crate) no_create: bool,
    /// This number of requests is served at the same time, each for [`SERVICE_TIME`]. Further ones get status 429.
    pub(crate) served_at_once: Option<usize>,
}

/// How long a request takes with [`Faults::served_at_once`].
const SERVICE_TIME: Duration = Duration::from_millis(10);

/// The server.
pub(crate) struct ApiServer {
    server: Server,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    /// Wakes watches.
    changed: Condvar,
}

#[derive(Default)]
struct State {
    store: Store,
    faults: Faults,
    /// Number of requests that are being served, and of those that got status 429.
    served: usize,
    refused: usize,
    /// Client addresses of all connections, and of those that hang.
    connections: HashSet<SocketAddr>,
    hanging: HashSet<SocketAddr>,
    /// Number of writes that came on a connection that hangs.
    writes_without_response: usize,
    /// The header `Authorization` of each request.
    authorizations: Vec<Option<String>>,
}

// === impl ApiServer ===

impl ApiServer {
    pub(crate) fn start() -> Self {
        let shared = Arc::<Shared>::default();
        let serving = Arc::clone(&shared);
        let server = Server::streaming(move |request, stream| serving.serve(request, stream));
        Self { server, shared }
    }

    pub(crate) fn url(&self) -> String {
        format!("http://{}", self.server.address)
    }

    /// Switches faults on and off.
    pub(crate) fn fault(&self, set: impl FnOnce(&mut Faults)) {
        let mut state = self.shared.state.lock();
        set(&mut state.faults);
        self.server.set_open(!state.faults.silent);
        self.shared.changed.notify_all();
    }

    /// Lets all existing connections hang. Their requests are carried out, but get no response. New connections work.
    pub(crate) fn hang_connections(&self) {
        let mut state = self.shared.state.lock();
        state.hanging = state.connections.clone();
    }

    /// Number of writes that came on a connection that hangs.
    pub(crate) fn writes_without_response(&self) -> usize {
        self.shared.state.lock().writes_without_response
    }

    /// Number of received requests.
    pub(crate) fn requests(&self) -> usize {
        self.server.requests()
    }

    /// Number of requests that were refused because too many were served at the same time.
    pub(crate) fn refused(&self) -> usize {
        self.shared.state.lock().refused
    }

    /// Reads or changes the stored objects directly.
    pub(crate) fn store<T>(&self, with: impl FnOnce(&mut Store) -> T) -> T {
        let result = with(&mut self.shared.state.lock().store);
        self.shared.changed.notify_all();
        result
    }

    /// A stored Lease object.
    pub(crate) fn lease(&self, name: &str) -> Option<Value> {
        self.store(|store| store.get(name))
    }

    /// Number of requests with this token.
    pub(crate) fn requests_with(&self, token: &str) -> usize {
        let shown = Some(format!("Bearer {token}"));
        self.shared
            .state
            .lock()
            .authorizations
            .iter()
            .filter(|it| **it == shown)
            .count()
    }
}

// === impl Shared ===

impl Shared {
    fn serve(&self, request: &Request, stream: &mut TcpStream) -> io::Result<()> {
        let client = stream.peer_addr()?;
        let mut state = self.state.lock();
        let delay = state.faults.delay;
        self.changed
            .wait_while_for(&mut state, |_| !delay.is_zero(), delay);
        if state.faults.away {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        state.connections.insert(client);
        state
            .authorizations
            .push(request.header("authorization").map(str::to_owned));
        let refused = state.refuses(request);
        if refused.is_none() && query(request, "watch").is_some_and(|value| value == "true") {
            return self.watch(state, request, stream);
        }
        if let Some(most) = state.faults.served_at_once {
            if state.served >= most {
                state.refused += 1;
                drop(state);
                return respond(stream, 429, "Retry-After: 1\r\n", "too many requests");
            }
            state.served += 1;
            self.changed
                .wait_while_for(&mut state, |_| true, SERVICE_TIME);
            state.served -= 1;
        }
        let (status, response) = refused.unwrap_or_else(|| state.handle(request));
        if request.method != "GET" {
            self.changed.notify_all();
        }
        if state.hanging.contains(&client) {
            state.writes_without_response += usize::from(request.method != "GET");
            self.changed.wait_while(&mut state, |_| true);
            return Ok(());
        }
        let busy = state.faults.busy.filter(|_| status == 429);
        drop(state);
        let retry = busy.map_or_default(|after| format!("Retry-After: {after}\r\n"));
        respond(stream, status, &retry, response.to_string())
    }

    /// Sends the events of a Lease object until the client disconnects or loses the permission to watch.
    fn watch(
        &self,
        mut state: MutexGuard<'_, State>,
        request: &Request,
        stream: &mut TcpStream,
    ) -> io::Result<()> {
        let selector = query(request, "fieldSelector").unwrap_or_default();
        let name = selector
            .strip_prefix("metadata.name=")
            .expect("one Lease is watched");
        let from = query(request, "resourceVersion").filter(|text| !text.is_empty());
        let mut at = from
            .as_ref()
            .map_or(state.store.version(), |text| text.parse().unwrap());
        if let Err(gone) = state.store.since(at, name) {
            let (status, response) = refusal(gone);
            return respond(stream, status, "", response.to_string());
        }
        let there = state
            .store
            .get(name)
            .filter(|_| from.is_none())
            .map(|lease| json!({ "type": "ADDED", "object": lease }));
        let mut events = Vec::from_iter(there);
        stream.write_all(b"HTTP/1.1 200 X\r\nTransfer-Encoding: chunked\r\n\r\n")?;
        loop {
            for event in events.drain(..) {
                let line = format!("{event}\n");
                stream.write_all(format!("{:x}\r\n{line}\r\n", line.len()).as_bytes())?;
            }
            self.changed.wait(&mut state);
            if state.faults.silent || state.hanging.contains(&stream.peer_addr()?) {
                continue;
            }
            if state.faults.away || state.faults.no_watch || state.faults.forbidden {
                return Err(io::ErrorKind::PermissionDenied.into());
            }
            match state.store.since(at, name) {
                Ok(since) => {
                    at = since.last().map_or(at, |(version, _)| *version);
                    events.extend(since.into_iter().map(|(_, event)| event));
                }
                Err(gone) => {
                    let (code, status) = refusal(gone);
                    assert_eq!(code, 410);
                    events.push(json!({ "type": "ERROR", "object": status }));
                }
            }
        }
    }
}

/// A parameter of the query. Only `=` is decoded.
fn query(request: &Request, name: &str) -> Option<String> {
    let value = request
        .path
        .split_once('?')?
        .1
        .split('&')
        .filter_map(|pair| pair.split_once('='))
        .find(|(key, _)| *key == name)?
        .1;
    Some(value.replace("%3D", "="))
}

// === impl State ===

impl State {
    fn refuses(&mut self, request: &Request) -> Option<(u16, Value)> {
        let faults = &mut self.faults;
        let shown = request
            .header("authorization")
            .and_then(|text| text.strip_prefix("Bearer "));
        if faults.token.is_some() && faults.token.as_deref() != shown {
            return Some((401, status(401, "Unauthorized")));
        }
        let listing = request.path.split('?').next() == Some(PREFIX) && request.method == "GET";
        let is_allowed = request.path.starts_with(PREFIX);
        if faults.forbidden || !is_allowed || (faults.no_watch && listing) {
            return Some((403, status(403, "leases.coordination.k8s.io is forbidden")));
        }
        if faults.no_create && request.method == "POST" {
            return Some((403, status(403, "cannot create resource \"leases\"")));
        }
        if faults.busy.is_some() {
            return Some((429, json!("too many requests, please try again later")));
        }
        if faults.no_namespace {
            return Some((404, status(404, "namespaces \"ns\" not found")));
        }
        if faults.errors > 0 {
            faults.errors -= 1;
            return Some((500, status(500, "etcdserver: leader changed")));
        }
        None
    }

    fn handle(&mut self, request: &Request) -> (u16, Value) {
        let path = request.path.split('?').next().unwrap();
        let store = &mut self.store;
        let rest = path.strip_prefix(PREFIX);
        let name = rest.map(|rest| rest.trim_start_matches('/'));
        let body = || serde_json::from_str(request.text()).unwrap();
        let result = match (request.method.as_str(), name) {
            ("GET", Some("")) => {
                let version = store.version().to_string();
                let items = store.all();
                Ok(json!({ "items": items, "metadata": { "resourceVersion": version } }))
            }
            ("GET", Some(name)) => store.get(name).ok_or(Refusal::Absent),
            ("POST", Some("")) => store.create(body()),
            ("PUT", Some(name)) => store.replace(name, body()),
            _ => Err(Refusal::Absent),
        };
        if request.method != "GET" && result.is_ok() && self.faults.lost_responses > 0 {
            self.faults.lost_responses -= 1;
            return (
                504,
                status(504, "request did not complete within the allowed duration"),
            );
        }
        result.map_or_else(refusal, |response| (200, response))
    }
}

fn refusal(refusal: Refusal) -> (u16, Value) {
    let (code, message) = match refusal {
        Refusal::Absent => (404, "not found"),
        Refusal::Exists => (409, "already exists"),
        Refusal::Conflict => (409, "the object has been modified"),
        Refusal::Invalid => (422, "invalid"),
        Refusal::Gone => (410, "too old resource version"),
    };
    (code, status(code, message))
}

fn status(code: u16, message: &str) -> Value {
    json!({ "kind": "Status", "status": "Failure", "code": code, "message": message })
}
