//! Ordinary inputs, and the outputs that released versions give for them.

testing::behaviour!(env!("CARGO_BIN_EXE_log-sidecar"); files, last_line, reading, redaction);
