//! Headers that anybody may have sent.
#![no_main]

use gathering::fields;
use gathering::shard::ShardNumber;
use libfuzzer_sys::fuzz_target;

const SHARDS: usize = 16;

fuzz_target!(|text: &str| {
    if let Ok(shards) = fields::only(text, SHARDS) {
        assert!(!shards.is_empty() && shards.iter().all(|shard| shard.0 < SHARDS));
    }
    if let Ok(part) = fields::min_fraction(text) {
        assert!((0.0..=1.0).contains(&part));
    }
    // What is sent on is taken there, until there are too many.
    if let Ok(path) = fields::path(Some(text), ShardNumber(0), SHARDS) {
        assert!(path.ends_with("0/16"));
    }
    let _ = fields::timeout(Some(text), Some(text));
    if text.contains("/../") {
        assert!(fields::has_path_traversal(text));
    }
});
