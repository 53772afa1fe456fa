//! The recipe `kubernetes/sharded-cache/`.

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Pod, until};
use testing::http;

use super::{edit_config_map, only_pod};

const KEYS: u64 = 60;

#[test]
fn keys_outlast_the_proxy_and_its_pods() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/sharded-cache")?;
        namespace.ready_pods("app=memcached", 3)?;
        namespace.ready_pods("app=redis", 3)?;
        let app = only_pod(namespace, "app")?;
        // Until DNS names all servers, the proxy sends the keys of the cache to the others.
        until("all servers to get keys", || {
            fill(&app)?;
            for server in namespace.pods("app=memcached")? {
                let script =
                    "exec 3<>/dev/tcp/127.0.0.1/11211; printf 'stats\\r\\nquit\\r\\n' >&3; cat <&3";
                let statistics = namespace.exec(&server, "memcached", &["bash", "-c", script])?;
                ensure!(
                    !statistics.contains("STAT curr_items 0"),
                    "{} is empty",
                    server.name
                );
            }
            fill(&app)
        })?;

        let app = namespace.kill(&app, "ambassador-proxy")?;
        until("the keys after a killed proxy", || has_all_keys(&app))?;

        namespace.scale("deployment/app", 2)?;
        namespace.restart("deployment/app")?;
        let apps = namespace.ready_pods("app=app", 2)?;
        for app in &apps {
            until("the keys after a rollout", || has_all_keys(app))?;
        }

        // Without this server, its keys are missing.
        let server = "    - redis-2.redis:6379:1 redis-2\n";
        edit_config_map(namespace, "ambassador-proxy", "nutcracker.yml", server, "")?;
        until("the changed ConfigMap to be used", || {
            let counts =
                http::get(apps[0].address(8000)?, &format!("/read/db?count={KEYS}"))?.json();
            ensure!(counts["misses"].as_u64() > Some(0), "{counts}");
            Ok(())
        })
    })
}

fn fill(app: &Pod) -> Result<()> {
    for pool in ["cache", "db"] {
        let path = format!("/fill/{pool}?count={KEYS}");
        let counts = http::post(app.address(8000)?, &path, "")?.json();
        ensure!(counts["stored"] == KEYS, "{pool}: {counts}");
    }
    Ok(())
}

fn has_all_keys(app: &Pod) -> Result<()> {
    for pool in ["cache", "db"] {
        let path = format!("/read/{pool}?count={KEYS}");
        let counts = http::get(app.address(8000)?, &path)?.json();
        ensure!(counts["hits"] == KEYS, "{pool}: {counts}");
    }
    Ok(())
}
