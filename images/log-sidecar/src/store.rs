//! Real object stores: [`remote`] implements the traits of [`tailing::store`].

mod hedging;
pub(crate) mod private;
mod probe;
pub(crate) mod remote;
