//! The recipe `kubernetes/log-saver/`.

use std::collections::BTreeSet;
use std::ops::Range;

use anyhow::{Result, ensure};
use e2e::kubernetes::{self, Namespace, Pod, until};

use super::{edit_config_map, ensure_has, only_pod, replace_secret};

#[test]
fn each_line_is_saved_once_and_the_volume_is_emptied() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/log-saver")?;
        only_pod(namespace, "store")?;
        namespace.scale("deployment/web", 1)?;
        let web = only_pod(namespace, "web")?;

        request(&web, 0..1600)?;
        wait_until_saved(namespace, &web, 1600)?;
        until("the saved 3 MiB to leave the volume", || {
            let usage = namespace.exec(&web, "web", &["du", "-sk", "/logs"])?;
            let kib: u64 = usage
                .trim_end()
                .trim_end_matches("/logs")
                .trim_end()
                .parse()?;
            ensure!(kib < 512, "{kib} KiB are in use");
            Ok(())
        })?;

        request(&web, 1600..1610)?;
        let web = namespace.kill(&web, "log-sidecar")?;
        wait_until_saved(namespace, &web, 1610)?;

        // The store gets another key, and the sidecar the same one when its uploads fail.
        edit_config_map(
            namespace,
            "store",
            "identities.json",
            r#""secretKey": "any""#,
            r#""secretKey": "new""#,
        )?;
        let store = only_pod(namespace, "store")?;
        until("the new file in the store's pod", || {
            ensure_has(
                &namespace.exec(&store, "store", &["cat", "/etc/store/identities.json"])?,
                "new",
            )
        })?;
        namespace.signal(&store, "store", "HUP")?;
        let mut count = 1610;
        until("the store to refuse the old key", || {
            request(&web, count..count + 1)?;
            count += 1;
            ensure_has(&web.get(9641, "/metrics")?, "\nlog_sidecar_store_up 0")
        })?;
        let credentials = "[default]\naws_access_key_id = any\naws_secret_access_key = new\n";
        replace_secret(namespace, "log-sidecar", "credentials", credentials)?;
        wait_until_saved(namespace, &web, count)?;

        request(&web, count..count + 10)?;
        namespace.restart("deployment/web")?;
        wait_until_saved(namespace, &only_pod(namespace, "web")?, count + 10)
    })
}

#[test]
fn the_node_agent_saves_the_output_of_containers() -> Result<()> {
    kubernetes::test(|namespace| {
        namespace.apply("kubernetes/log-saver")?;
        namespace.enforce("privileged")?;
        namespace.kubectl(&["apply", "-f", "kubernetes/log-saver/node.yaml"])?;
        let web = namespace.ready_pods("app=web", 2)?.remove(0);

        for round in ["first", "second"] {
            let agent = only_pod(namespace, "log-node")?;
            let line = format!("{round} line in {}", namespace.name());
            namespace.exec(
                &web,
                "web",
                &["sh", "-c", &format!("echo {line} > /proc/1/fd/1")],
            )?;
            until(&format!("the {round} line in the store"), || {
                let cat = ["/log-sidecar", "cat", "--stream", "web"];
                let saved = namespace.exec(&agent, "log-sidecar", &cat)?;
                ensure!(saved.matches(&line).count() == 1, "{saved}");
                Ok(())
            })?;
            namespace.restart("daemonset/log-node")?;
        }
        Ok(())
    })
}

/// Sends requests that each leave a numbered line of 2 KiB in the access log.
fn request(web: &Pod, numbers: Range<usize>) -> Result<()> {
    for number in numbers {
        web.get(8080, &format!("/line-{number}/{}", "x".repeat(2000)))?;
    }
    Ok(())
}

/// Waits until a sidecar finds each of the first `count` lines once in the store.
fn wait_until_saved(namespace: &Namespace, web: &Pod, count: usize) -> Result<()> {
    until(&format!("{count} saved lines"), || {
        let cat = ["/log-sidecar", "cat", "--stream=access", "--grep=/line-"];
        let saved = namespace.exec(web, "log-sidecar", &cat)?;
        let paths: Vec<&str> = saved
            .split(' ')
            .filter(|it| it.starts_with("/line-"))
            .collect();
        let distinct: BTreeSet<_> = paths.iter().collect();
        ensure!(
            paths.len() == count && distinct.len() == count,
            "{} lines are saved, of which {} differ",
            paths.len(),
            distinct.len()
        );
        Ok(())
    })
}
