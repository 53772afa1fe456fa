//! The recipe `kubernetes/redis-cluster/`.

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, until};
use testing::http;

use super::only_pod;

const KEYS: u64 = 60;

#[test]
fn keys_outlast_a_primary_and_new_addresses_of_all_nodes() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.run_script("kubernetes/redis-cluster/secrets.sh")?;
        namespace.apply("kubernetes/redis-cluster")?;
        wait_for_nodes(namespace)?;
        let app = only_pod(namespace, "app")?;
        until("the keys to be stored", || {
            let path = format!("/fill/db?count={KEYS}");
            let counts = http::post(app.address(8000)?, &path, "")?.json();
            ensure!(counts["stored"] == KEYS, "{counts}");
            Ok(())
        })?;

        namespace.kubectl(&["delete", "pod", "redis-0"])?;
        until("the keys after a deleted primary", || has_all_keys(&app))?;
        wait_for_nodes(namespace)?;

        namespace.kubectl(&["delete", "pod", "--selector", "app=redis"])?;
        wait_for_nodes(namespace)?;
        until("the keys at the new addresses", || has_all_keys(&app))
    })
}

/// Each ready node must announce its current address, because the proxy may take the slot map from any of them.
fn wait_for_nodes(namespace: &Namespace) -> Result<()> {
    for pod in namespace.ready_pods("app=redis", 6)? {
        let command = ["sh", "/etc/redis-cluster/cli.sh", "cluster", "nodes"];
        let nodes = namespace.exec(&pod, "redis", &command)?;
        let address = format!(" {}:", pod.address(6379)?.ip());
        ensure!(
            nodes
                .lines()
                .any(|line| line.contains("myself") && line.contains(&address)),
            "{} announces another address than its own:\n{nodes}",
            pod.name
        );
    }
    Ok(())
}

fn has_all_keys(app: &Pod) -> Result<()> {
    let counts = http::get(app.address(8000)?, &format!("/read/db?count={KEYS}"))?.json();
    ensure!(counts["hits"] == KEYS, "{counts}");
    Ok(())
}
