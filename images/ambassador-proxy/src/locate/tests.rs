//! Tests the output of `locate`, as text and as JSON.

use std::path::Path;

use expect_test::expect;
use routing::config::PoolConfig;

use super::{Discovered, locate};

fn explain(keys: &str, key: &[u8]) -> super::Explanation {
    let text = format!("alpha:\n  listen: 127.0.0.1:6379\n  redis: true\n{keys}");
    let parsed = crate::config::parse_pools(Path::new("nutcracker.yml"), &text).unwrap();
    locate(&parsed.pools.0[0], key)
}

const HOSTS: &str = "  servers:\n   - 10.0.0.1:6379:1\n   - 10.0.0.2:6379:1\n   \
    - 10.0.0.10:6379:1\n   - 10.0.0.3:6380:1\n";

#[test]
fn ketama_explanation_names_the_point_on_the_ring() {
    let explanation = explain(&format!("  hash_tag: \"{{}}\"\n{HOSTS}"), b"session:{foo}");
    expect![[r#"
        key      "session:{foo}"
        pool     alpha
        hashed   "foo" (because of hash_tag)
        hash     fnv1a_64 = 4275688823
        point    4280685779 (number 636 of 640 on the ring, counted from 0)
        server   10.0.0.10:6379 at 10.0.0.10:6379 (weight 1, line 8 of the file)
        why      ketama: the fnv1a_64 hash of "foo" is 4275688823, and the next point on the ring, 4280685779, belongs to this server"#]]
    .assert_eq(&explanation.to_string());
    let json = serde_json::to_string_pretty(&explanation).unwrap();
    expect![[r#"
        {
          "pool": "alpha",
          "key": "session:{foo}",
          "hashed": "foo",
          "tag_used": true,
          "hash": "fnv1a_64",
          "hash_value": 4275688823,
          "distribution": "ketama",
          "found": {
            "point": {
              "point": 4280685779,
              "position": 636,
              "points": 640,
              "wrapped": false
            }
          },
          "server": {
            "index": 3,
            "label": "10.0.0.10:6379",
            "address": "10.0.0.10:6379",
            "weight": 1,
            "share": 160,
            "line": 8
          },
          "why": "the fnv1a_64 hash of \"foo\" is 4275688823, and the next point on the ring, 4280685779, belongs to this server"
        }"#]]
    .assert_eq(&json);
}

#[test]
fn a_hash_beyond_the_last_point_wraps() {
    let text = format!("alpha:\n  listen: 127.0.0.1:6379\n  hash: murmur\n{HOSTS}");
    let parsed = crate::config::parse_pools(Path::new("nutcracker.yml"), &text).unwrap();
    let pool = &parsed.pools.0[0];
    let placement = pool.placement();
    let wraps = |key: &String| {
        let slot = placement
            .ring()
            .slot(placement.rules().hash(key.as_bytes()));
        matches!(
            slot,
            Some(routing::placement::Slot::Point { wrapped: true, .. })
        )
    };
    let key = (0..100_000).map(|id| format!("k{id}")).find(wraps).unwrap();
    let first = locate(pool, key.as_bytes());
    expect![[r#"
        key      "k90"
        pool     alpha
        hash     murmur = 4294917359
        point    3681345 (number 0 of 640 on the ring, counted from 0)
        server   10.0.0.3:6380 at 10.0.0.3:6380 (weight 1, line 8 of the file)
        why      ketama: the murmur hash of "k90" is 4294917359, which is after the last point on the ring, so the first one, 3681345, counts; it belongs to this server"#]]
    .assert_eq(&first.to_string());
}

#[test]
fn modula_explanation_names_the_remainder() {
    let keys = format!("  distribution: modula\n  hash: murmur\n{HOSTS}");
    expect![[r#"
        key      "key:2"
        pool     alpha
        hash     murmur = 1027041185
        slot     1 (the hash modulo 4, the sum of all weights)
        server   10.0.0.2:6379 at 10.0.0.2:6379 (weight 1, line 8 of the file)
        why      modula: the murmur hash of "key:2" is 1027041185, and slot 1 of 4 belongs to this server"#]]
    .assert_eq(&explain(&keys, b"key:2").to_string());
}

#[test]
fn explanations_without_a_choice_by_key_show_no_hash() {
    expect![[r#"
        key      "�\n"
        pool     alpha
        server   h:1 at h:1 (weight 1, line 4 of the file)
        why      ketama: the pool has only this server"#]]
    .assert_eq(&explain("  servers: [ 'h:1:1' ]\n", b"\xff\n").to_string());
    expect![[r#"
        key      ""
        pool     alpha
        why      random: each request goes to any of the 4 servers, whatever its key"#]]
    .assert_eq(&explain(&format!("  distribution: random\n{HOSTS}"), b"").to_string());
}

#[test]
fn slots_are_those_of_cluster_keyslot() {
    let pool = PoolConfig {
        cluster: true,
        ..PoolConfig::default()
    };
    for (key, slot) in [
        ("foo", 12182),
        ("x{foo}y", 12182),
        ("123456789", 12739),
        ("", 0),
    ] {
        assert_eq!(
            Discovered::new(&pool, key.as_bytes()).slot,
            Some(slot),
            "{key}"
        );
    }
}
