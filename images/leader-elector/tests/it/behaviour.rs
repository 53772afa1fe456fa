//! Ordinary inputs, and the outputs that released versions give for them.

testing::behaviour!(env!("CARGO_BIN_EXE_leader-elector"); crowd, errors, group, leases, settings, streams);
