//! Opens object stores by the URL in a configuration file: S3 and servers that speak its protocol, Azure,
//! Google, and directories.
//!
//! [`object_store`] speaks the protocols. This crate adds what our images need beside that: credentials
//! from the environment, idle timeouts, checksums and settings of new objects,
//! counters, and errors with advice for the user. Each request is sent once, because only the caller knows what
//! a lost response means. Only the parts of a multipart upload are retried, because they are idempotent.

mod client;
mod config;
mod credentials_file;
mod idle_timer;
mod listing;
mod name;
mod network_advice;
mod objects;
mod parts;
mod problem;
mod provider;
mod service;
mod upload;

use std::sync::Arc;

use anyhow::{Context, Result};
use object_store::ObjectStore;

pub use config::{StoreConfig, StoreKeys};
pub use name::object_below;
use network_advice::NetworkAdvice;
pub use objects::{ObjectSettings, Retention, RetentionMode};
pub use parts::CreateOnly;
pub use problem::{Problem, ProblemKind};
pub use service::Counters;
use service::Service;

/// Opens a store. No request is sent yet.
///
/// # Errors
/// An option is missing or wrong, or the directory cannot be created.
pub fn connect(config: &StoreConfig) -> Result<(Arc<dyn ObjectStore>, Arc<Counters>)> {
    let without_effect = provider::variables_without_effect(config);
    if !without_effect.is_empty() {
        tracing::warn!(
            variables = without_effect.join(" "),
            "these environment variables have no effect on the store"
        );
    }

    let address = config.endpoint.clone().unwrap_or_else(|| config.url());
    let credentials = provider::credentials(config);
    let proxy = provider::proxy(config)?;
    let advice = NetworkAdvice::new(config);
    let service = Service::new(&address, config.timeout, credentials, proxy, advice)?;
    let counters = service.counters();
    let store = provider::open(config, service)
        .with_context(|| format!("cannot set up the object store {}", config.url()))?;
    Ok((store, counters))
}

#[cfg(test)]
mod tests;
