//! Tests reloads of the configuration while the process runs.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use management::settings::{ProcessEnvironment, yaml_settings_file};
use management::{Invocation, LoadError, ReloadOn, Reloaded};
use serde_json::{Value, json};
use testing::{Child, child, free_address, http, wait};

use crate::process::program;
use crate::support::{IMAGE, Work, builder, get, post, run_aside, shared, start};

/// Replaces the configuration file as Kubernetes updates a `ConfigMap`: writes the new version into a new folder, and
/// atomically points the link `..data` to that folder.
fn mount(folder: &Path, version: &str, text: &str) {
    fs::create_dir(folder.join(version)).unwrap();
    fs::write(folder.join(version).join("example.yml"), text).unwrap();
    symlink(version, folder.join("..next")).unwrap();
    fs::rename(folder.join("..next"), folder.join("..data")).unwrap();
}

#[test]
fn a_changed_config_map_is_reloaded_and_the_effective_values_are_shown() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("example.yml");
    mount(folder.path(), "..1", "grace: 20s\n");
    symlink("..data/example.yml", &file).unwrap();
    let [probe, admin] = std::array::from_fn(|_| free_address());
    let addresses = [probe, admin].map(|address| address.to_string());
    let args = [
        "--config",
        file.to_str().unwrap(),
        "--probe-addr",
        &addresses[0],
    ];
    let args = [
        &args[..],
        &["--admin-addr", &addresses[1], "--log-format", "json"],
    ]
    .concat();
    let child = Child::start(child::command(program(), &args));
    wait::until("it is ready", || {
        http::get(probe, "/readyz").is_ok_and(|it| it.status == 200)
    });
    let grace = || http::get(admin, "/mgmt/v1/config").unwrap().json()["values"]["grace"].clone();
    let in_force = |line| json!({"value": "20s", "source": "file", "line": line, "dynamic": false});
    let reloads = |outcome: &str| {
        let page = http::get(probe, "/metrics").unwrap();
        let count = format!("mgmt_reloads_total{{outcome=\"{outcome}\"}} ");
        let found = page
            .text()
            .lines()
            .find_map(|line| line.strip_prefix(&count)?.parse().ok());
        found.unwrap_or(-1)
    };
    assert_eq!((grace(), reloads("success")), (in_force(1), 0));

    mount(folder.path(), "..2", "# moved\ngrace: 20s\n");
    wait::until("it is read again", || reloads("success") == 1);
    assert_eq!(grace(), in_force(2));

    mount(folder.path(), "..3", "grace: soon\n");
    wait::until("it is refused", || reloads("failure") == 1);
    assert_eq!(grace(), in_force(2));
    let refused: Value =
        child.logged("reloading the configuration failed; the old one stays in use");
    assert_eq!(refused["cause"], "file changed");
    assert!(
        refused["reason"]
            .to_string()
            .contains("example.yml:1: grace"),
        "{refused}"
    );

    mount(folder.path(), "..4", "grace: 21s\n");
    let warning = child.logged("changed settings are not in use yet: they need a restart");
    assert_eq!(
        (warning["changed"].as_str(), grace()),
        (Some("grace"), in_force(2))
    );
}

/// An image without flags of its own.
#[derive(clap::Args, Debug)]
struct NoArgs {}

fn load() -> Result<Invocation<NoArgs>, LoadError> {
    let command = management::command::<NoArgs>(&IMAGE);
    let argv = [IMAGE.name.into()];
    management::load(
        &IMAGE,
        command,
        argv,
        &ProcessEnvironment,
        yaml_settings_file,
    )
}

#[test]
fn a_reload_that_hangs_is_given_up_and_the_next_one_succeeds() {
    let (handle, _signals) = start(builder(&shared()));
    let runtime = handle.start_runtime("io", None).unwrap();
    let _entered = runtime.enter();
    let on = ReloadOn {
        limit: Duration::from_millis(200),
        ..ReloadOn::default()
    };
    let is_first = AtomicBool::new(true);
    handle.on_reload(on, load, move |_, _| {
        let hangs = is_first.swap(false, Ordering::SeqCst);
        async move {
            if hangs {
                std::future::pending::<()>().await;
            }
            Ok(Reloaded::default())
        }
    });
    let _main = run_aside(&handle, &Work::new(0));
    let admin = handle.admin_addr();

    let given_up = post(admin, "/mgmt/v1/reload", "");
    assert_eq!(given_up.status, 422);
    assert!(
        given_up.text().contains("took longer than 200ms"),
        "{given_up:?}"
    );

    assert_eq!(post(admin, "/mgmt/v1/reload", "").status, 200);
    let metrics = get(handle.probe_addr(), "/metrics").text();
    for outcome in ["success", "failure"] {
        let count = format!("mgmt_reloads_total{{outcome=\"{outcome}\"}} 1\n");
        assert!(metrics.contains(&count), "{metrics}");
    }
}
