//! Nothing but a list, in `Cargo.toml`: the features that some member of the workspace gives a
//! dependency and others do not.
//!
//! Members test with this crate, so that `cargo test --package IMAGE` takes the dependencies that
//! `cargo test` has built. It is a development dependency alone: no image gets a feature by it.
//! `xtask` is the first to be built, so it lists only the features of its own dependencies.
