//! Stops a build on an unsupported platform; the check is in `build.rs`.
//!
//! On such a platform, each crate that calls Linux depends on this one, directly or through `processes`. Cargo
//! therefore prints the explanation before any compiler error about a missing system call.
