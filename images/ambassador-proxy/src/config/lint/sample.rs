//! Measures how evenly the keys of a pool are spread over its servers, with sample keys.

use routing::PerServer;
use routing::config::PoolConfig;
use routing::placement::Placement;

/// Number of sample keys of each form.
pub(super) const SAMPLE_KEYS: u32 = 20_000;

/// How keys of one form, such as `user:1`, `user:2` and so on, are spread over the servers.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Load {
    /// One of the keys, as an example.
    pub(super) form: &'static str,
    /// Number of keys on the busiest server, relative to the number that its weight stands for.
    pub(super) ratio: f64,
    /// Number of servers without keys.
    pub(super) idle: usize,
    /// Share of keys, from 0 to 1, that are on the same server as the key with the next number.
    pub(super) neighbour_share: f64,
}

/// Measures keys of two common forms: names with a number, and only numbers.
pub(super) fn sample(pool: &PoolConfig) -> [Load; 2] {
    let placement = pool.placement();
    [
        load(pool, &placement, "user:1", |id| format!("user:{id}")),
        load(pool, &placement, "1", |id| id.to_string()),
    ]
}

fn load(
    pool: &PoolConfig,
    placement: &Placement,
    form: &'static str,
    key: impl Fn(u32) -> String,
) -> Load {
    let mut counts = PerServer::from(vec![0_u32; pool.servers.len()]);
    let mut same_as_previous = 0_u32;
    let mut previous_owner = None;
    for id in 0..SAMPLE_KEYS {
        // The random number is only for `distribution: random`, which is not measured.
        let owner = placement.locate(key(id).as_bytes(), || 0);
        if let Some(owner) = owner {
            counts[owner] += 1;
        }
        same_as_previous += u32::from(owner == previous_owner);
        previous_owner = owner;
    }
    let total = pool.total_weight() as f64;
    let mut ratio_max = 0.0_f64;
    for (server, count) in pool.servers.iter().zip(&counts) {
        let fair_count = f64::from(SAMPLE_KEYS) * f64::from(server.weight) / total;
        // With only a few keys, the ratio would mostly depend on chance.
        if fair_count > 50.0 {
            ratio_max = ratio_max.max(f64::from(*count) / fair_count);
        }
    }
    Load {
        form,
        ratio: ratio_max,
        idle: counts.iter().filter(|count| **count == 0).count(),
        neighbour_share: f64::from(same_as_previous) / f64::from(SAMPLE_KEYS - 1),
    }
}
