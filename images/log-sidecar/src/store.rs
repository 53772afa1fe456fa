//! Real object stores: [`remote`] implements the traits of [`tailing::store`].

mod hurry;
mod probe;
pub(crate) mod remote;
