//! Serves HTTP with limits against slow and idle clients, and decides who may use the admin interface.
//!
//! Read [`listener`] first, which accepts connections, then `server`, which serves one of them, and `exchange`, which
//! counts its requests for a shutdown. [`calls`] turns a table of calls into a router. [`security`], [`token`] and
//! [`login`] guard the admin interface. [`page`] serves the static files of the web UIs.

#![forbid(unsafe_code)]

mod exchange;
pub mod listener;
mod management_port;
mod request_line;
mod server;

pub mod calls;
mod html;
mod large_responses;
pub mod page;
pub mod problem;

pub mod login;
pub mod security;
mod socket_owner;
pub mod token;

pub use calls::{AdminCall, Endpoint};
pub use exchange::{Load, LongPollGuard, Requests};
pub use html::escape_html;
pub use large_responses::LargeResponses;
pub use listener::{Listener, Slot};
pub use management_port::ManagementPort;
pub use problem::Problem;
pub use server::{Peer, serve_connection, serve_peer, serve_requests};
pub use token::{Access, Scope};
