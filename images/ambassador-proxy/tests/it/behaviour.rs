//! Ordinary inputs, and the outputs for them.

testing::behaviour!(env!("CARGO_BIN_EXE_ambassador-proxy"); memcached, placement, redis, scripts);
