//! Tests container-init from outside, with the built binary.
