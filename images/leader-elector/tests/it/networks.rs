//! The main job with only IPv6, and with a silent first name server.

testing::networks!(env!("CARGO_BIN_EXE_leader-elector"));
