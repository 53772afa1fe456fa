//! Ordinary inputs, and the outputs for them.

testing::behaviour!(env!("CARGO_BIN_EXE_workqueue-worker"); each, pipelines, rows, submissions);
