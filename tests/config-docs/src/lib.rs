//! Generates the JSON schemas in `schemas/` and the tables of keys in READMEs, from the structs of a configuration.
//!
//! Only tests use this crate, so that no binary contains schemas or the help of keys. Each crate that reads a
//! configuration file has a unit test `generated_files_are_current`. It fails if a file is outdated, and `cargo xtask
//! docs` makes it write the file instead.
//!
//! `tests/example-image` writes the tables that all images share, with [`management_page()`].

mod file;
mod flags;
mod management_page;
mod schema;
mod table;

pub use flags::flags;
pub use management_page::management_page;
pub use schema::FileSchema;
pub use table::{Key, Table, keys};
