//! Resolves host names, and decides whether an address still belongs to its name.
//!
//! Docker and Kubernetes reuse addresses, so an old address may lead to another server. The rule for all images:
//!
//! - After a server was lost or out of contact, its name is resolved again before a new connection is used.
//! - If DNS does not respond, the last address stays in use, unless another [`Name`] of the process has moved to it.
//! - So it does if DNS says that the name does not exist, except with [`Name::existing`].
//! - A timeout ends the wait for a lookup, but not the lookup. The next attempt gets a response that arrives late.
//!
//! Clients that keep no [`Name`], such as those for HTTP, call [`look_up_for_connection`].
//!
//! The system's resolver reports no TTL, so the caller sets the interval of periodic lookups.

mod addresses;
mod late;
mod lookup;
mod name;
mod sources;
mod state;
#[cfg(test)]
mod tests;

pub use late::look_up_for_connection;
pub use lookup::{LOOKUP_WITHIN, look_up};
pub use name::{Lookup, Name};
pub use sources::use_built_in_sources;
