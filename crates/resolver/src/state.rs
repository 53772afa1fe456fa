//! The results of the lookups of one name.

use std::io;
use std::net::SocketAddr;

use tokio::time::Instant;
use tracing::warn;

use crate::addresses::Addresses;
use crate::lookup::is_no_such_name;

/// Maximum number of former addresses that are remembered per name.
const DEPARTURES_MAX: usize = 256;
/// The error of a name while its lookups are late.
const LATE: &str = "resolving the host name took longer than 5 seconds";

/// Whether the result of a lookup has arrived within [`LOOKUP_WITHIN`](crate::LOOKUP_WITHIN).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    InTime,
    Late,
}

#[derive(Debug, Default)]
pub(crate) struct State {
    pub(crate) addresses: Addresses,
    /// When the latest lookup began.
    pub(crate) started: Option<Instant>,
    /// When the latest lookup that has ended or is late began.
    pub(crate) ended: Option<Instant>,
    /// When the latest lookup whose result is stored began.
    recorded: Option<Instant>,
    /// The number of lookups without a result, including late ones.
    pub(crate) running: usize,
    /// Whether the next lookup may skip the usual pause.
    pub(crate) is_urgent: bool,
    /// Whether a lookup has failed or was late since the last one that has succeeded in time.
    pub(crate) is_failing: bool,
    pub(crate) error: Option<String>,
    /// Whether the last response of DNS was that the name does not exist.
    is_denied: bool,
    /// Whether such a response makes the last addresses unusable.
    pub(crate) must_exist: bool,
    /// The former addresses, each with the first lookup that did not return it. The latest one is last.
    pub(crate) departures: Vec<(SocketAddr, Instant)>,
}

impl State {
    pub(crate) fn is_gone(&self) -> bool {
        self.is_denied && self.must_exist
    }

    /// Takes the addresses that a lookup has found. Returns those that are new.
    fn replace_addresses(&mut self, found: &[SocketAddr], started: Instant) -> Vec<SocketAddr> {
        self.is_denied = false;
        self.departures.extend(
            self.addresses
                .all()
                .into_iter()
                .map(|address| (address, started)),
        );
        self.departures
            .retain(|(address, _)| !found.contains(address));
        self.departures
            .drain(..self.departures.len().saturating_sub(DEPARTURES_MAX));
        self.addresses.replace(found)
    }

    /// Notes that a lookup is late, unless a later one has overtaken it.
    pub(crate) fn note_delay(&mut self, name: &str, started: Instant) {
        if self.ended <= Some(started) {
            self.fail(name, LATE.to_owned());
        }
    }

    /// Applies the result of a lookup, unless a later one has overtaken it. Returns the addresses that are new.
    pub(crate) fn take_result(
        &mut self,
        name: &str,
        started: Instant,
        result: io::Result<Vec<SocketAddr>>,
        arrival: Arrival,
    ) -> Vec<SocketAddr> {
        if self.recorded > Some(started) {
            return Vec::new();
        }
        let error = match result {
            Ok(found) => {
                self.recorded = Some(started);
                // After a late response, the next lookup is probably slow too, so callers keep their short waits.
                if arrival == Arrival::InTime {
                    self.is_failing = false;
                    self.error = None;
                }
                return self.replace_addresses(&found, started);
            }
            Err(error) => error,
        };

        if is_no_such_name(&error) {
            self.recorded = Some(started);
            self.is_denied = true;
        }
        // A late lookup was logged when it became late.
        if arrival == Arrival::InTime {
            self.fail(name, error.to_string());
        }
        Vec::new()
    }

    fn fail(&mut self, name: &str, error: String) {
        self.is_failing = true;
        if self.error.as_ref() != Some(&error) {
            warn!(target: "resolver", name, error, "resolving a host name failed; retrying");
        }
        self.error = Some(error);
        self.addresses.remove_contested();
    }
}
