//! Ordinary inputs, and the outputs for them.

testing::behaviour!(env!("CARGO_BIN_EXE_leader-elector"); crowd, errors, group, leases, settings, streams);
