//! Adds OpenTelemetry metrics to a registry of series. Uses no I/O and no clock.
//!
//! Counters and histograms are *totals*: they have one series for each service, to which every process adds its
//! increments. Other metrics, and totals that the process only observes, have one series for each process.
//!
//! Start reading at [`Receiver::receive`]. `request` and `point` decode a request, `names`, `labels` and `origin` translate it
//! for Prometheus, `ledger` turns points into increments, and `series` and `total` write to the registry.

#![forbid(unsafe_code)]

mod amount;
mod key;
mod labels;
mod ledger;
mod names;
mod origin;
mod point;
mod receiver;
mod report;
mod request;
mod series;
mod total;
mod wire;

#[cfg(any(test, feature = "sample"))]
pub mod sample;
#[cfg(test)]
mod tests;

pub use ledger::{Now, SavedRecord};
pub use receiver::{Receiver, Settings};
pub use report::{Reason, Report};
pub use wire::Malformed;
