//! The status of a queue and of a worker leaves `ok` while items cannot be processed.

use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::symlink;

use serde_json::json;
use testing::redis::Redis;
use testing::verdict::{self, Fault, Scene, VARIABLES};
use testing::{Child, Signal, http};

use crate::harness::{Dir, Served};

/// A queue on Redis with one worker. The command is a link, so that a fault can replace it.
struct Fleet {
    queue: Child,
    worker: Child,
    redis: Redis,
    served: Served,
    /// The admin port of the process whose status is tested.
    admin: SocketAddr,
    submitted: u64,
    done: u64,
}

impl Fleet {
    fn seen_by_queue() -> Self {
        let redis = Redis::start(&[]);
        let mut served = Served::new("");
        served.env.extend(VARIABLES);
        symlink("/bin/true", served.dir.path("command")).unwrap();
        write_pipeline(&served, "run");
        let queue = served.start("serve", "state", &["--store", &redis.url()]);
        let worker = served.start("work", "worker", &[]);
        Self {
            admin: queue.address("admin"),
            queue,
            worker,
            redis,
            served,
            submitted: 0,
            done: 0,
        }
    }

    fn seen_by_worker() -> Self {
        let mut fleet = Self::seen_by_queue();
        fleet.admin = fleet.worker.address("admin");
        fleet
    }

    fn set_command(&self, target: &str) {
        let new = self.served.dir.path("new");
        symlink(target, &new).unwrap();
        fs::rename(new, self.served.dir.path("command")).unwrap();
    }

    fn reload(&self, run_key: &str) {
        write_pipeline(&self.served, run_key);
        self.queue.signal(Signal::SIGHUP);
    }

    fn limit_redis(&self, bytes: &str) {
        self.redis.query(&["CONFIG", "SET", "maxmemory", bytes]);
    }
}

fn write_pipeline(served: &Served, run_key: &str) {
    let command = served.dir.path("command");
    let text = format!("stages: {{a: {{{run_key}: [{command:?}]}}}}");
    served.dir.write("pipeline.yaml", &text);
}

impl Scene for Fleet {
    fn admin(&self) -> SocketAddr {
        self.admin
    }

    /// Whether an item has finished since the last call. Submits the next one unless one is ready.
    fn job_works(&mut self) -> bool {
        let response = http::get(self.served.at, "/v1/status").ok();
        let Some(response) = response.filter(|it| it.status == 200) else {
            return false;
        };
        let items = &response.json()["stages"][0]["items"];
        if items["ready"] == 0 {
            self.submitted += 1;
            let id = self.submitted.to_string();
            let body = json!({"items": [{"id": id, "files": [{"name": id, "text": ""}]}]});
            let stored = http::call(
                self.served.at,
                "PUT",
                &format!("/v1/blobs/{id}"),
                &[],
                "input",
            );
            if !stored.is_ok_and(|it| it.status < 300) {
                return false;
            }
            // If the submission fails, no item finishes.
            let _ = http::post(self.served.at, "/v1/items", &body.to_string());
        }
        let done = items["done"].as_u64().unwrap();
        std::mem::replace(&mut self.done, done) < done
    }

    fn disturb(&mut self) {
        assert_eq!(
            http::post(self.served.at, "/v1/items", "{").unwrap().status,
            400
        );
    }
}

#[test]
fn the_level_of_a_queue_follows_its_faults() {
    let faults: &[Fault<Fleet>] = &[
        Fault {
            name: "Redis is down",
            stops_job: true,
            finding: "--store",
            inject: |fleet| fleet.redis.kill(),
            repair: |fleet| fleet.redis.restart(),
        },
        Fault {
            name: "Redis is full",
            stops_job: true,
            finding: "maxmemory",
            inject: |fleet| fleet.limit_redis("1"),
            repair: |fleet| fleet.limit_redis("0"),
        },
        Fault {
            name: "unusable blob store",
            stops_job: true,
            finding: "`blobs`",
            inject: |fleet| {
                let blobs = fleet.served.dir.path("state/blobs");
                fs::rename(&blobs, fleet.served.dir.path("moved")).unwrap();
                symlink(&blobs, &blobs).unwrap();
            },
            repair: |fleet| {
                let blobs = fleet.served.dir.path("state/blobs");
                fs::remove_file(&blobs).unwrap();
                fs::rename(fleet.served.dir.path("moved"), blobs).unwrap();
            },
        },
        Fault {
            name: "no worker",
            stops_job: true,
            finding: "start a worker",
            inject: |fleet| {
                fleet.worker.signal(Signal::SIGTERM);
                fleet.worker.end();
            },
            repair: |fleet| fleet.worker = fleet.served.start("work", "worker", &[]),
        },
        Fault {
            name: "missing command",
            stops_job: true,
            finding: "`resume`",
            inject: |fleet| fleet.set_command("missing"),
            repair: |fleet| {
                fleet.set_command("/bin/true");
                fleet.served.ask(&["resume"]);
            },
        },
        Fault {
            name: "invalid pipeline",
            stops_job: false,
            finding: "pipeline.yaml:1",
            inject: |fleet| fleet.reload("runn"),
            repair: |fleet| fleet.reload("run"),
        },
    ];
    verdict::check(Fleet::seen_by_queue, faults);
}

#[test]
fn the_level_of_a_worker_follows_its_queue() {
    let fault: Fault<Fleet> = Fault {
        name: "the queue is down",
        stops_job: true,
        finding: "--url",
        inject: |fleet| fleet.queue.kill(),
        repair: |fleet| {
            fleet.queue = fleet
                .served
                .start("serve", "state", &["--store", &fleet.redis.url()]);
        },
    };
    verdict::check(Fleet::seen_by_worker, &[fault]);
}

#[test]
fn run_each_does_not_log_changes_of_the_level() {
    let dir = Dir::new();
    dir.write("in/a", "exit 1");
    dir.write("in/b", "sleep 1");
    let mut run = dir.each(&[], &["sh", "{in}"]);
    let output = run.envs(VARIABLES).output().unwrap();

    let log = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{log}");
    assert!(!log.contains("status has changed"), "{log}");
}
