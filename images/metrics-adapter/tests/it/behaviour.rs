//! Ordinary inputs, and the outputs for them.

testing::behaviour!(env!("CARGO_BIN_EXE_metrics-adapter"); inputs, statsd);
