//! A Redis server that comes back older or empty, between takeovers, restarts and other processes that start beside it.
//! The queue must return the same replies as one in memory, and end with the same records.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use queue::{Request, Submission};
use timestamps::WallMs;

use tempfile::TempDir;

use super::model::submitted;
use super::*;
use crate::redis::Owner;
use crate::{export, kept_copies};

const STEPS: usize = 120;

struct Simulation {
    /// Has the queue in memory, and the random numbers.
    model: Model,
    redis: Redis,
    config: RedisConfig,
    dir: TempDir,
    /// Number of state directories that were used.
    dirs: u32,
    /// State directory of the owner.
    state: PathBuf,
    /// `None` only during a restart.
    owner: Option<QueueStore>,
    queue: Queue,
}

impl Simulation {
    fn new(seed: u64) -> Self {
        let redis = Redis::start(&[]);
        let config = RedisConfig {
            url: RedisUrl::parse(&redis.url()).unwrap(),
            password_file: None,
            sentinel_user: None,
            sentinel_password_file: None,
            tls: TlsSettings::default(),
            prefix: "queue".to_owned(),
            durability: Durability::Async,
            contact: Contact::Unreachable,
        };
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("0");
        let mut owner = open_store(&config, &state);
        let queue = owner.write(|records| Queue::open(records, pipeline(), WallMs::new(1000)));
        Self {
            model: Model::new(seed),
            redis,
            config,
            dir,
            dirs: 0,
            state,
            owner: Some(owner),
            queue: queue.unwrap(),
        }
    }

    fn owner(&mut self) -> &mut QueueStore {
        self.owner.as_mut().unwrap()
    }

    fn new_dir(&mut self) -> PathBuf {
        self.dirs += 1;
        self.dir.path().join(self.dirs.to_string())
    }

    /// Sends a request to both queues. After an error, the owner recovers and the client asks again.
    fn ask(&mut self, request: &Request) {
        let now = self.model.now;
        let replies = wait::until_some("the request gets a response", || {
            let owner = self.owner.as_mut().unwrap();
            let requests = vec![request.clone()];
            let done = owner.write(|records| self.queue.transact(records, requests, [], now));
            if done.is_err() {
                self.recover();
            }
            done.ok().map(|done| done.replies)
        });
        self.model.expect(request.clone(), &replies);
    }

    fn submit(&mut self, id: &str) {
        self.ask(&submission(id));
    }

    /// Does what the owner does after an error.
    fn recover(&mut self) {
        wait::until("the owner has the queue again", || {
            let Ok(owner) = self.owner().take_over(&|| {}) else {
                return false;
            };
            assert_eq!(owner, Owner::This);
            self.owner().open_again(&|| {}).is_ok()
        });
        let now = self.model.now;
        let open = |records: &mut dyn Records| Queue::open(records, pipeline(), now);
        self.queue = self.owner().write_at_opening(open).unwrap();
        self.model.restart();
    }

    /// Stops the owner, and starts the next one in this directory.
    fn restart(&mut self, state: PathBuf) {
        self.owner.take().unwrap().close();
        self.owner = Some(open_store(&self.config, &state));
        self.state = state;
    }

    /// Lets the server go back to its last snapshot, or lose everything.
    fn lose_state(&mut self) {
        if self.model.rng.one_in(3) {
            assert_eq!(self.redis.query(&["flushall"]), "OK");
        } else {
            self.redis.restart();
            wait::until("the snapshot is loaded", || {
                self.redis.query(&["ping"]) == "PONG"
            });
        }
    }

    /// Starts another process, which opens the state of the server before the owner notices anything.
    fn start_newcomer(&mut self) -> (QueueStore, Queue) {
        let end_lease = "if redis.call('EXISTS', KEYS[1]) == 1 then redis.call('HSET', KEYS[1], 'until_ms', 1) end";
        self.redis.query(&["eval", end_lease, "1", "{queue}:meta"]);
        let state = self.new_dir();
        let mut store = open_store(&self.config, &state);
        let later = self.model.now + Duration::from_secs(100);
        let queue = store.write_at_opening(|records| {
            let mut queue = Queue::open(records, pipeline(), later)?;
            queue.transact(records, Vec::new(), [], later)?;
            Ok(queue)
        });
        (store, queue.unwrap())
    }

    fn disturb(&mut self, step: usize) {
        let last_item = format!("last-{step}");
        match self.model.rng.below(6) {
            0 => assert_eq!(self.redis.query(&["save"]), "OK"),
            1 => {
                let state = self.new_dir();
                self.restart(state);
            }
            2 | 3 => {
                self.submit(&last_item);
                self.lose_state();
            }
            4 => {
                self.submit(&last_item);
                self.lose_state();
                self.restart(self.state.clone());
            }
            _ => {
                self.submit(&last_item);
                self.lose_state();
                let (mut newcomer, _) = self.start_newcomer();
                self.recover();
                let late_write = newcomer.write(|records| records.put(b"late", b""));
                assert!(late_write.is_err());
            }
        }
        self.submit(&format!("next-{step}"));
    }

    /// Lets another process confirm an item on a state that lacks one of the owner. Both must be kept.
    fn diverge(&mut self) {
        self.submit("only in the copy");
        self.lose_state();
        let (mut newcomer, mut queue) = self.start_newcomer();
        let requests = vec![submission("only on the server")];
        let done = newcomer.write(|records| queue.transact(records, requests, [], WallMs::new(0)));
        done.unwrap();
        let records_of_newcomer = all_records(&mut newcomer);
        drop(newcomer);

        wait::until("the owner reads the other state", || {
            self.owner()
                .take_over(&|| {})
                .is_ok_and(|owner| owner == Owner::This)
                && self.owner().open_again(&|| {}).is_ok()
        });
        assert_eq!(all_records(self.owner()), records_of_newcomer);
        assert!(self.owner().lost_transactions() > 0);

        let files = kept_copies::files(&self.state);
        assert_eq!(files.len(), 1);
        let mut kept_records = MemoryRecords::default();
        let mut file = File::open(&files[0]).unwrap();
        export::read(&mut file, "the file", |(key, value)| {
            kept_records.put(&key, &value)
        })
        .unwrap();
        assert_eq!(kept_records, self.model.records);
    }
}

fn open_store(config: &RedisConfig, state: &std::path::Path) -> QueueStore {
    wait::until_some("the queue is open", || {
        QueueStore::redis(config, state)
            .ok()
            .filter(QueueStore::is_open)
    })
}

fn submission(id: &str) -> Request {
    Request::Submit(Submission {
        items: vec![submitted(id)],
        ..Submission::default()
    })
}

#[test]
#[ignore = "needs Redis; `cargo xtask test` runs it"]
fn nothing_is_lost_when_redis_comes_back_older_or_empty() {
    for seed in testing::rng::seeds(1) {
        println!("TEST_SEED={seed}");
        let mut simulation = Simulation::new(seed);
        for step in 0..STEPS {
            if simulation.model.rng.one_in(8) {
                simulation.disturb(step);
            }
            let request = simulation.model.draw_request(step);
            simulation.ask(&request);
        }

        // A new process only has what is on the server.
        assert_eq!(simulation.owner().lost_transactions(), 0);
        let state = simulation.new_dir();
        simulation.restart(state);
        assert_eq!(all_records(simulation.owner()), simulation.model.records);

        simulation.diverge();
    }
}

#[test]
#[ignore = "needs Redis; `cargo xtask test` runs it"]
fn a_queue_that_needs_several_transactions_is_restored_whole() {
    let mut simulation = Simulation::new(0);
    simulation.submit("early");
    assert_eq!(simulation.redis.query(&["save"]), "OK");
    let state = simulation.new_dir();
    simulation.restart(state);
    for number in 0..5 {
        let put = |records: &mut dyn Records| records.put(&[b'z', number], &vec![number; 1 << 20]);
        simulation.owner().write(put).unwrap();
    }
    let expected = all_records(simulation.owner());

    simulation.redis.restart();
    simulation.recover();
    let state = simulation.new_dir();
    simulation.restart(state);
    assert!(all_records(simulation.owner()) == expected);
}

#[test]
#[ignore = "needs Redis; `cargo xtask test` runs it"]
fn the_owner_in_an_old_snapshot_leaves_the_queue_to_the_later_owner() {
    let mut simulation = Simulation::new(0);
    let first_dir = simulation.state.clone();
    assert_eq!(simulation.redis.query(&["save"]), "OK");
    let state = simulation.new_dir();
    simulation.restart(state);
    simulation.submit("late");
    let mut restarted = QueueStore::redis(&simulation.config, &first_dir).unwrap();
    assert!(!restarted.is_open());

    simulation.redis.restart();
    let owner = wait::until_some("the server responds", || restarted.take_over(&|| {}).ok());
    assert_eq!(owner, Owner::Unreachable);
}
