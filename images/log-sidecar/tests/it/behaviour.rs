//! Ordinary inputs, and the outputs for them.

testing::behaviour!(env!("CARGO_BIN_EXE_log-sidecar"); files, last_line, reading, redaction);
