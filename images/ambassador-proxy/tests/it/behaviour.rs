//! Ordinary inputs, and the outputs that released versions give for them.

testing::behaviour!(env!("CARGO_BIN_EXE_ambassador-proxy"); memcached, placement, redis, scripts);
