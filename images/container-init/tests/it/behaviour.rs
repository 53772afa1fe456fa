//! Ordinary inputs, and the outputs for them.

testing::behaviour!(env!("CARGO_BIN_EXE_container-init"); certificates, hooks, other_names, ports, programs);
