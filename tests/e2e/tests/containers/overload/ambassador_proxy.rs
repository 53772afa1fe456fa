//! ambassador-proxy with many clients and large values.

use std::time::Duration;

use anyhow::{Result, ensure};
use testing::cache::{Load, Setting};
use testing::rng::Rng;

use super::project::Project;

const CLIENTS: usize = 500;
/// Average number of pipelines that a client sends.
const ROUNDS: u64 = 40;

const COMPOSE: &str = r#"
services:
  pod:
    extends: {file: recipes/sidecars/pod.yml, service: pod}
    ports: ["127.0.0.1::6379"]
  ambassador-proxy:
    extends: {file: recipes/sidecars/ambassador-proxy.yml, service: ambassador-proxy}
    volumes: [".:/etc/ambassador-proxy:ro"]
    depends_on: [redis-0, redis-1]
  redis-0: &redis
    image: ${REDIS_IMAGE:-redis:7.2}
    command: [redis-server, --protected-mode, "no", --save, ""]
  redis-1: *redis
"#;
const POOLS: &str =
    "db: {listen: '0.0.0.0:6379', redis: true, servers: ['redis-0:6379:1', 'redis-1:6379:1']}";

/// The usual input is 50 clients with values of 64 bytes to 1 KiB. Here 500 clients send pipelines, and one value in
/// 20 has 100 to 600 KB, so the average is above 10 KiB. The clients check that no value is damaged.
#[test]
fn serves_ten_times_the_clients_and_value_sizes() -> Result<()> {
    let seed = Rng::from_environment().draw();
    let project = Project::new(COMPOSE, &[("nutcracker.yml", POOLS)])?;
    project.run(&["ambassador-proxy"], || {
        let port = project.compose.address("pod", 6379)?.port();
        let setting = Setting {
            redis: true,
            large: true,
            fails: true,
            // Writes can be refused, and clients that accept errors sometimes disconnect in the middle of one.
            forgets: true,
            ..Setting::default()
        };
        let load = Load::start(CLIENTS, &[(port, setting)], seed, Duration::ZERO);
        load.wait_for_rounds(ROUNDS * CLIENTS as u64);

        let tally = load.finish();
        println!("{tally:?}");
        for failure in tally.failures.keys() {
            ensure!(failure.contains("memory limit"), "unclear error: {failure}");
        }
        Ok(())
    })
}
