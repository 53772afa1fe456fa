//! Defines what the core needs of an object store: to create an object once and find it again ([`Store`]), and to
//! read what was saved ([`Reader`]).
//!
//! log-sidecar implements the traits with real stores. The simulation has a store of its own.

pub mod pause;

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use timestamps::WallMs;

use crate::object::Label;

/// Whether a store prevents two processes from creating the same object.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Fencing {
    /// The second process gets an error.
    #[default]
    Atomic,
    /// The second process may replace the object of the first one. This is safe as long as a single
    /// process saves the logs of a volume, because its journal records what it has sent.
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

/// An object in the listing of a store.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Listed {
    /// Name of the object.
    pub key: String,
    /// Length of the object.
    pub bytes: u64,
    /// Time of the upload, by the clock of the store.
    pub stored_at: WallMs,
}

/// Why a request to a store failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
pub enum Failure {
    /// The object was not created, because an object with this key exists.
    #[error("the object exists")]
    Exists,
    /// The store cannot be reached or is busy. It may have carried out the request.
    #[error("{reason}")]
    Unavailable {
        /// The error message for users.
        reason: String,
        /// The delay before a retry that the store has requested.
        after: Option<Duration>,
    },
    /// The request timed out. The store may have carried it out.
    #[error("{reason}")]
    Timeout {
        /// The error message for users.
        reason: String,
    },
    /// The store refuses such requests until a user changes permissions, credentials or the configuration.
    #[error("{reason}")]
    Refused {
        /// The error message for users, which explains what to change.
        reason: String,
    },
    /// The object cannot be read, and waiting does not help, as with the storage class GLACIER.
    #[error("{reason}")]
    Unreadable {
        /// The error message for users.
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

    /// Lists the keys of the objects in a directory. Returns `None` if the store does not allow listing.
    ///
    /// # Errors
    /// The request failed, and may succeed later.
    fn keys(&self, _dir: &str) -> Result<Option<Vec<String>>, Failure> {
        Ok(None)
    }

    /// Whether objects can only be created, so that [`Store::find`] must not be called.
    fn is_write_only(&self) -> bool {
        false
    }
}

/// An object store from which saved logs are read. Several requests may be in progress at a time.
pub trait Reader {
    /// Lists all objects in a directory and the directories in it, sorted by their keys.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    fn list(&self, dir: &str) -> impl Future<Output = Result<Vec<Listed>, Failure>> {
        self.list_some(dir, &|_| true)
    }

    /// Lists as [`Reader::list`] does, and keeps only the objects whose keys are wanted.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    fn list_some(
        &self,
        dir: &str,
        is_wanted: &(dyn Fn(&str) -> bool + Sync),
    ) -> impl Future<Output = Result<Vec<Listed>, Failure>>;

    /// Lists at most `count` objects of a directory, sorted by their keys. Most stores return the first ones.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    fn list_first(
        &self,
        dir: &str,
        count: usize,
    ) -> impl Future<Output = Result<Vec<Listed>, Failure>>;

    /// Lists the sorted names of the directories in a directory, without visiting their objects.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    fn list_dirs(&self, dir: &str) -> impl Future<Output = Result<Vec<String>, Failure>>;

    /// Reads an object. Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    fn read(&self, key: &str) -> impl Future<Output = Result<Option<Bytes>, Failure>>;

    /// Reads the label at the end of an object that has this length.
    ///
    /// # Errors
    /// The store does not respond, or refuses.
    fn label(&self, key: &str, bytes: u64) -> impl Future<Output = Result<Option<Label>, Failure>>;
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
    pub fn unavailable(reason: impl Into<String>) -> Self {
        Self::Unavailable {
            reason: reason.into(),
            after: None,
        }
    }
}
