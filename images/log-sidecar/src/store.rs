//! Real object stores: [`remote`] implements the traits of [`tailing::store`].

mod hedging;
mod probe;
pub(crate) mod remote;
