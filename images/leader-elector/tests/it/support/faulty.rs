//! A backend that can be cut off.

use std::sync::Arc;
use std::time::Duration;

use leader_elector::backend::{
    Acquire, Backend, Claim, ClusterStatus, Consistency, Failure, Grant, NotReady, Reply, View,
};
use parking_lot::Mutex;
use raft_leases::{Boottime, FencingToken};
use tokio::sync::watch;

/// A fault of the backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The backend works.
    None,
    /// Requests fail without an effect, and the backend reports that it has no quorum.
    NoQuorum,
    /// The result of requests is unknown.
    Unknown,
    /// Requests are carried out, but never get a response.
    Stuck,
}

pub(crate) struct Faulty {
    inner: Arc<dyn Backend>,
    /// The current fault, and when it began.
    fault: Mutex<(Fault, Boottime)>,
}

// === impl Faulty ===

impl Faulty {
    pub(crate) fn new(inner: Arc<dyn Backend>) -> Arc<Self> {
        Arc::new(Self {
            inner,
            fault: Mutex::new((Fault::None, Boottime::now())),
        })
    }

    pub(crate) fn set(&self, fault: Fault) {
        *self.fault.lock() = (fault, Boottime::now());
    }

    fn check(&self) -> Result<(), Failure> {
        match self.fault.lock().0 {
            Fault::None | Fault::Stuck => Ok(()),
            Fault::NoQuorum => Err(Failure::NoQuorum("cut off".to_owned())),
            Fault::Unknown => Err(Failure::Unknown("the request timed out".to_owned())),
        }
    }

    /// Returns the view with an age that is not newer than the fault.
    fn seen(&self, view: View) -> View {
        let (fault, since) = *self.fault.lock();
        if fault == Fault::None {
            view
        } else {
            View {
                observed: since,
                ..view
            }
        }
    }
}

impl Backend for Faulty {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    fn acquire(&self, acquire: Acquire, wait: Duration) -> Reply<'_, Grant> {
        Box::pin(async move {
            self.check()?;
            let result = self.inner.acquire(acquire, wait).await;
            if self.fault.lock().0 == Fault::Stuck {
                std::future::pending::<()>().await;
            }
            result
        })
    }

    fn renew<'a>(&'a self, claim: Claim<'a>) -> Reply<'a, Grant> {
        Box::pin(async move {
            self.check()?;
            let result = self.inner.renew(claim).await;
            if self.fault.lock().0 == Fault::Stuck {
                std::future::pending::<()>().await;
            }
            result
        })
    }

    fn resign<'a>(&'a self, claim: Claim<'a>, successor: Option<Arc<str>>) -> Reply<'a, ()> {
        Box::pin(async move {
            self.check()?;
            self.inner.resign(claim, successor).await
        })
    }

    fn is_waiting<'a>(&'a self, election: &'a Arc<str>, holder: &'a Arc<str>) -> Reply<'a, bool> {
        Box::pin(async move {
            self.check()?;
            self.inner.is_waiting(election, holder).await
        })
    }

    fn read<'a>(&'a self, election: &'a Arc<str>, consistency: Consistency) -> Reply<'a, View> {
        Box::pin(async move {
            if consistency == Consistency::Linearizable {
                self.check()?;
            }
            Ok(self.seen(self.inner.read(election, consistency).await?))
        })
    }

    fn watch<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, watch::Receiver<View>> {
        self.inner.watch(election)
    }

    fn list(&self) -> Reply<'_, Vec<(Arc<str>, View)>> {
        self.inner.list()
    }

    fn known_elections(&self) -> Vec<(Arc<str>, View)> {
        self.inner.known_elections()
    }

    fn token_highest<'a>(&'a self, election: &'a Arc<str>) -> Reply<'a, FencingToken> {
        self.inner.token_highest(election)
    }

    fn ready(&self) -> Result<(), NotReady> {
        self.check()
            .map_err(|failure| NotReady(failure.to_string()))
    }

    fn cluster(&self) -> ClusterStatus {
        self.inner.cluster()
    }
}
