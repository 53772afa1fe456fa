//! Helpers for the tests: the adapter, a real JVM, and recorded conversations with JVMs.

pub(crate) mod adapter;
pub(crate) mod jvm;
pub(crate) mod shapes;
pub(crate) mod transcript;
