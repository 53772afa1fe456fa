//! Ordinary inputs, and the outputs that released versions give for them.

testing::behaviour!(env!("CARGO_BIN_EXE_container-init"); certificates, hooks, other_names, ports, programs);
