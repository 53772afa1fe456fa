//! A queue in files or on a Redis server returns the same replies as one in memory, and ends with the same records.

mod lost_state;
mod model;

use queue::Queue;
use queue::records::{MemoryRecords, Records};
use testing::redis::{Cluster, Redis, Sentinel};
use testing::wait;
use timestamps::WallMs;

use self::model::{Model, pipeline};
use crate::redis::url::RedisUrl;
use crate::redis::{Contact, Durability, RedisConfig, TlsSettings};
use crate::store::QueueStore;

#[test]
fn memory_and_disk_end_in_equal_states() {
    let dir = tempfile::tempdir().unwrap();
    for seed in testing::rng::seeds(1) {
        println!("TEST_SEED={seed}");
        let store = QueueStore::files(&dir.path().join(seed.to_string())).unwrap();
        compare_with_memory(store, seed);
    }
}

#[test]
#[ignore = "needs Redis; `cargo xtask test` runs it"]
fn memory_and_redis_end_in_equal_states() {
    let primary = Redis::start(&[]);
    compare_on_redis(&primary.url(), Durability::Async);
    let _replica = primary.replica(&[]);
    primary.query(&["flushall"]);
    compare_on_redis(&primary.url(), Durability::Replicas(1));
}

#[test]
#[ignore = "needs Valkey; `cargo xtask test` runs it"]
fn memory_and_valkey_end_in_equal_states() {
    let valkey = Redis::valkey(&["--appendonly", "yes", "--appendfsync", "always"]);
    compare_on_redis(&valkey.url(), Durability::AppendOnlyFile);
}

#[test]
#[ignore = "needs Redis; `cargo xtask test` runs it"]
fn memory_and_servers_of_sentinel_end_in_equal_states() {
    let sentinel = Sentinel::start(None);
    compare_on_redis(&sentinel.url(), Durability::Async);
}

#[test]
#[ignore = "needs Redis; `cargo xtask test` runs it"]
fn memory_and_a_cluster_end_in_equal_states() {
    let cluster = Cluster::start();
    compare_on_redis(&cluster.url(), Durability::Replicas(1));
}

/// Compares queues on these servers with one in memory.
fn compare_on_redis(url: &str, durability: Durability) {
    let dir = tempfile::tempdir().unwrap();
    for seed in testing::rng::seeds(1) {
        println!("TEST_SEED={seed}");
        let config = RedisConfig {
            url: RedisUrl::parse(url).unwrap(),
            password_file: None,
            sentinel_user: None,
            sentinel_password_file: None,
            tls: TlsSettings::default(),
            prefix: format!("seed-{seed}"),
            durability,
            contact: Contact::Unreachable,
        };
        let open = |name: &str| {
            let state = dir.path().join(format!("{name}-{seed}"));
            // A new replica confirms changes only a moment after it has connected.
            wait::until_some("the queue is open", || {
                QueueStore::redis(&config, &state).ok()
            })
        };
        let records = compare_with_memory(open("first"), seed);
        // A process that takes over reads the same records from the server.
        assert_eq!(all_records(&mut open("second")), records);
    }
}

fn all_records(store: &mut QueueStore) -> MemoryRecords {
    let all = store.write(|records| records.scan(&[0], &[255], usize::MAX));
    MemoryRecords(all.unwrap().into_iter().collect())
}

/// Sends the same requests to a queue in this store and to one in memory, and returns their records.
fn compare_with_memory(mut store: QueueStore, seed: u64) -> MemoryRecords {
    let mut model = Model::new(seed);
    let open = |records: &mut dyn Records| Queue::open(records, pipeline(), WallMs::new(1000));
    let mut queue = store.write(|records| open(records)).unwrap();
    for at in 0..300 {
        let request = model.draw_request(at);
        let now = model.now;
        let done = store.write(|records| queue.transact(records, vec![request.clone()], [], now));
        model.expect(request, &done.unwrap().replies);
    }
    let records = all_records(&mut store);
    assert_eq!(records, model.records);
    records
}
