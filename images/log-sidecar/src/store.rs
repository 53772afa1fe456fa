//! Defines the two things that log-sidecar needs of an object store: to create an object once, and to
//! find it again.
//!
//! [`remote`] has the real stores. The simulation has a store of its own.

mod probe;
pub mod remote;

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::object::Label;

/// Whether a store prevents two processes from creating the same object.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Fencing {
    /// The second process gets an error.
    #[default]
    Atomic,
    /// The second process may replace the object of the first one. This is safe as long as a single
    /// process saves the logs of a volume, because its journal says what it has sent.
    None,
}

/// An object that was found in a store.
#[derive(Clone, Debug, PartialEq)]
pub struct Stored {
    /// Which log lines the object has. `None` if log-sidecar did not write the object.
    pub label: Option<Label>,
    /// Length of the object.
    pub bytes: u64,
}

/// Why a request to a store failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Failure {
    /// The object was not created, because an object with this key exists.
    #[error("the object exists")]
    Exists,
    /// The store cannot be reached or is busy. It may have carried out the request.
    #[error("{reason}")]
    Away {
        /// The error message for users.
        reason: String,
        /// How long the store has asked to wait before a retry.
        after: Option<Duration>,
    },
    /// The request timed out. The store may have carried it out.
    #[error("{reason}")]
    Silent {
        /// The error message for users.
        reason: String,
    },
    /// The store refuses such requests until a user changes rights, credentials or the configuration.
    #[error("{reason}")]
    Refused {
        /// The error message for users, which says what to change.
        reason: String,
    },
    /// The store does not support the requested operation.
    #[error("{reason}")]
    NotSupported {
        /// The error message for users.
        reason: String,
    },
}

/// An object store to which logs are uploaded.
pub trait Store: Sync {
    /// Creates an object, unless the key exists.
    ///
    /// # Errors
    /// [`Failure::Exists`] if the key exists. After other errors, the object may or may not have been created.
    fn create(&self, key: &str, object: &Bytes) -> Result<(), Failure>;

    /// Looks up an object. Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// The request failed, so it is unknown whether the object exists.
    fn find(&self, key: &str) -> Result<Option<Stored>, Failure>;
}

// === impl Fencing ===

impl Fencing {
    /// The word that commands print.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Atomic => "atomic",
            Self::None => "none",
        }
    }
}

// === impl Failure ===

impl Failure {
    /// Creates a temporary failure, after which the request can be retried at any time.
    pub fn away(reason: impl Into<String>) -> Self {
        Self::Away {
            reason: reason.into(),
            after: None,
        }
    }
}
