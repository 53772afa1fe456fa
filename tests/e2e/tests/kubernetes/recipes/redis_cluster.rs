//! The recipe `kubernetes/redis-cluster/`.

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Pod, until};
use testing::http;

use super::only_pod;

const KEYS: u64 = 60;

#[test]
fn keys_outlast_a_primary_and_new_addresses_of_all_nodes() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.run_script("kubernetes/redis-cluster/secrets.sh")?;
        namespace.apply("kubernetes/redis-cluster")?;
        namespace.ready_pods("app=redis", 6)?;
        let app = only_pod(namespace, "app")?;
        until("the keys to be stored", || {
            let path = format!("/fill/db?count={KEYS}");
            let counts = http::post(app.address(8000)?, &path, "")?.json();
            ensure!(counts["stored"] == KEYS, "{counts}");
            Ok(())
        })?;

        namespace.kubectl(&["delete", "pod", "redis-0"])?;
        until("the keys after a deleted primary", || has_all_keys(&app))?;
        namespace.ready_pods("app=redis", 6)?;

        namespace.kubectl(&["delete", "pod", "--selector", "app=redis"])?;
        namespace.ready_pods("app=redis", 6)?;
        until("the keys at the new addresses", || has_all_keys(&app))
    })
}

fn has_all_keys(app: &Pod) -> Result<()> {
    let counts = http::get(app.address(8000)?, &format!("/read/db?count={KEYS}"))?.json();
    ensure!(counts["hits"] == KEYS, "{counts}");
    Ok(())
}
