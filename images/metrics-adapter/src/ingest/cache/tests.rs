use std::collections::HashMap;

use proptest::prelude::*;
use statsd::Repeat;
use statsd::registry::{SeriesId, TtlSecs};

use super::{Cache, Effect, KEY_BYTES_MAX, KEY_BYTES_MEAN, Key, Target};

/// An effect that every third series shares.
fn effect(index: u32) -> Effect {
    Effect {
        repeat: Repeat::Gauge,
        scale: 1.0,
        ttl: TtlSecs(index % 3),
        mapped: false,
        tagged: false,
        replaced: false,
    }
}

fn get(cache: &mut Cache, name: &str, rest: &str) -> Option<u32> {
    let key = Key {
        name: name.as_bytes(),
        rest: rest.as_bytes(),
    };
    let hash = cache.hash(key);
    let (target, found) = cache.get(hash, key)?;
    let Target::Series(id) = target else {
        return None;
    };
    assert_eq!(*found, effect(id.index));
    Some(id.index)
}

fn insert(cache: &mut Cache, name: &str, rest: &str, index: u32) {
    let key = Key {
        name: name.as_bytes(),
        rest: rest.as_bytes(),
    };
    let hash = cache.hash(key);
    let target = Target::Series(SeriesId {
        index,
        generation: 0,
    });
    cache.insert(hash, key, target, effect(index));
}

fn remove(cache: &mut Cache, name: &str, rest: &str) {
    let key = Key {
        name: name.as_bytes(),
        rest: rest.as_bytes(),
    };
    let hash = cache.hash(key);
    cache.remove(hash, key);
}

#[test]
fn the_position_of_the_colon_is_part_of_the_key() {
    let mut cache = Cache::new(10);
    insert(&mut cache, "a|", "g", 1);
    assert_eq!(get(&mut cache, "a", "|g"), None);
    insert(&mut cache, "a", "|g", 2);
    assert_eq!(get(&mut cache, "a|", "g"), Some(1));
    assert_eq!(get(&mut cache, "a", "|g"), Some(2));
    assert_eq!(
        (cache.gets, cache.hits, cache.len(), cache.bytes()),
        (3, 2, 2, 6)
    );
}

#[test]
fn an_entry_is_replaced_and_removed() {
    let mut cache = Cache::new(10);
    insert(&mut cache, "a", "|c", 1);
    insert(&mut cache, "a", "|c", 2);
    assert_eq!((get(&mut cache, "a", "|c"), cache.len()), (Some(2), 1));
    remove(&mut cache, "a", "|c");
    remove(&mut cache, "a", "|c");
    assert_eq!(
        (get(&mut cache, "a", "|c"), cache.len(), cache.bytes()),
        (None, 0, 0)
    );
}

#[test]
fn a_flood_of_names_does_not_evict_recurring_names() {
    let mut cache = Cache::new(100);
    for index in 0..20 {
        insert(&mut cache, &format!("steady.{index}"), "|c", index);
        assert!(get(&mut cache, &format!("steady.{index}"), "|c").is_some());
    }
    for round in 0..10_000 {
        insert(&mut cache, &format!("once.{round}"), "|c", round);
        let steady = round % 20;
        let found = get(&mut cache, &format!("steady.{steady}"), "|c");
        assert_eq!(found, Some(steady), "round {round}");
    }
    assert_eq!(cache.len(), 100);
    assert_eq!(cache.evictions, 10_000 - 80);
}

#[test]
fn bytes_are_bounded_too() {
    let mut cache = Cache::new(8);
    for index in 0..100 {
        insert(&mut cache, &format!("{index:0>1000}"), "|c", index);
        assert!(cache.bytes() <= 8 * KEY_BYTES_MEAN);
        assert_eq!(cache.len(), 1);
    }
    insert(&mut cache, &"x".repeat(KEY_BYTES_MAX), "|c", 0);
    assert_eq!(get(&mut cache, &"x".repeat(KEY_BYTES_MAX), "|c"), None);
}

#[test]
fn keys_that_were_removed_do_not_stay_in_memory() {
    let mut cache = Cache::new(100);
    for index in 0..10_000 {
        insert(&mut cache, &format!("{index:0>100}"), "|c", index);
    }
    let entry_bytes = 103;
    assert!(cache.text.capacity() <= 4 * 100 * entry_bytes);

    let mut hits = 0;
    for index in 0..10_000 {
        let found = get(&mut cache, &format!("{index:0>100}"), "|c");
        assert!(found.is_none() || found == Some(index));
        hits += usize::from(found.is_some());
    }
    assert_eq!(hits, 100);
}

#[test]
fn no_entries_means_no_cache() {
    let mut cache = Cache::new(0);
    insert(&mut cache, "a", "|c", 1);
    insert(&mut cache, "", "", 1);
    assert_eq!((get(&mut cache, "a", "|c"), cache.len()), (None, 0));
}

proptest! {
    /// Every cache hit agrees with an unbounded map, and the cache stays within its limits.
    #[test]
    fn the_cache_never_returns_a_wrong_entry(steps in prop::collection::vec((0..4_u8, 0..30_u32), 1..400)) {
        let mut cache = Cache::new(12);
        let mut truth = HashMap::new();
        for (at, (step, name)) in (0_u32..).zip(steps) {
            let text = format!("name.{name}");
            match step {
                0 | 1 => {
                    insert(&mut cache, &text, "|c", at);
                    truth.insert(name, at);
                    prop_assert_eq!(get(&mut cache, &text, "|c"), Some(at));
                }
                2 => {
                    remove(&mut cache, &text, "|c");
                    truth.remove(&name);
                }
                _ => {
                    let found = get(&mut cache, &text, "|c");
                    prop_assert!(found.is_none() || found == truth.get(&name).copied());
                }
            }
            prop_assert!(cache.len() <= 12);
            let lines = cache.entries.iter().map(|entry| entry.line(&cache.text).len());
            prop_assert_eq!(cache.bytes() + cache.len(), lines.sum::<usize>());
            prop_assert_eq!(cache.table.len(), cache.len());
        }
    }
}
