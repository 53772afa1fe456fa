//! Types for the keys of a configuration file. Each type reads its value, describes valid values, and has a JSON
//! schema.
//!
//! `String`, `bool`, `Option`, `Vec`, `BTreeMap` and derived structs and enums work too: see
//! [`Field::deserialize`](crate::Field::deserialize). [`scalar!`](crate::scalar) and [`words!`](crate::words)
//! define further types.

mod collections;
mod macros;
mod quantities;
mod text;
mod union;

pub use collections::{Deferred, Entries, List, OneOrList, Texts};
pub use quantities::{Bytes, Number, Time};
pub use text::FilePath;
pub use union::Union;
#[doc(hidden)]
pub use {
    macros::{choose, words_schema},
    schemars, serde,
    text::scalar,
};

/// The default of a key that is on unless the file turns it off: `#[serde(default = "on")]`.
#[must_use]
pub fn on() -> bool {
    true
}
