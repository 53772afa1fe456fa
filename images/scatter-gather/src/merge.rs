//! One answer of many: by mergers that are built in ([`builtin`]), or by the user's container ([`remote`]).

pub(crate) mod builtin;
mod concat;
mod instant;
#[cfg(test)]
mod model;
mod nested;
pub(crate) mod page;
mod ranking;
pub(crate) mod remote;
