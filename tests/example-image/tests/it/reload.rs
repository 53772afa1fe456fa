//! Tests reloads of the configuration while the process runs.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use management::settings::{ProcessEnvironment, yaml, yaml_settings_file};
use management::{Handle, Invocation, LoadError, ReloadOn, Reloaded};
use parking_lot::Mutex;
use serde_json::{Value, json};
use testing::config_map::mount;
use testing::{Child, child, free_address, http, wait};

use crate::process::program;
use crate::support::{IMAGE, Work, builder, get, post, run_aside, shared, start};

#[test]
fn a_changed_config_map_is_reloaded_and_the_effective_values_are_shown() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("example.yml");
    mount(dir.path(), &[("example.yml", "grace: 20s\n")]);
    let [probe, admin] = std::array::from_fn(|_| free_address());
    let addresses = [probe, admin].map(|address| address.to_string());
    let args = [
        "--config",
        file.to_str().unwrap(),
        "--watch-interval=20ms",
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
        page.text()
            .lines()
            .find_map(|line| line.strip_prefix(&count)?.parse().ok())
            .unwrap_or(-1)
    };
    assert_eq!((grace(), reloads("success")), (in_force(1), 0));

    mount(dir.path(), &[("example.yml", "# moved\ngrace: 20s\n")]);
    wait::until("it is read again", || reloads("success") == 1);
    assert_eq!(grace(), in_force(2));

    mount(dir.path(), &[("example.yml", "grace: soon\n")]);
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

    mount(dir.path(), &[("example.yml", "grace: 21s\n")]);
    let warning = child.logged("changed settings are not in use yet: they need a restart");
    assert_eq!(
        (warning["changed"].as_str(), grace()),
        (Some("grace"), in_force(2))
    );
}

/// An image without flags of its own.
#[derive(clap::Args, Debug)]
struct NoArgs {}

impl management::ImageArgs for NoArgs {
    type Subcommand = ();
}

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

/// Starts an interface that checks the files of the configuration for changes.
fn watching() -> Handle {
    let mut shared = shared();
    shared.watch_interval = Duration::from_millis(10);
    let Ok(Invocation::Program(loaded)) = load() else {
        panic!("the defaults are not valid");
    };
    start(builder(&shared).effective(loaded.effective)).0
}

/// Waits until the health check `configuration` fails with the text `error`. With `None`, waits until the check passes.
fn until_shown(handle: &Handle, error: Option<&str>) {
    wait::until(&format!("the status shows {error:?}"), || {
        let status = get(handle.admin_addr(), "/mgmt/v1/status").json();
        let check = &status["ready"]["checks"]["configuration"];
        match error {
            Some(error) => check["critical"] == false && check["error"].to_string().contains(error),
            None => check["status"] == "pass",
        }
    });
}

#[test]
fn named_files_are_reloaded_and_a_missing_or_emptied_one_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let [rules, key] = ["rules", "key"].map(|name| dir.path().join(name));
    fs::write(&rules, "1").unwrap();
    fs::write(&key, "old").unwrap();
    management::needs_restart_on_change(&key);
    let in_use = Arc::new(Mutex::new(yaml::read_file(&rules).unwrap()));

    let handle = watching();
    let runtime = handle.start_runtime("io", None).unwrap();
    let _entered = runtime.enter();
    let path = rules.clone();
    let applied = Arc::clone(&in_use);
    handle.on_reload(ReloadOn::default(), load, move |_, _| {
        let result = yaml::read_file(&path).map(|text| {
            *applied.lock() = text;
            Reloaded::default()
        });
        std::future::ready(result.map_err(anyhow::Error::from))
    });

    fs::remove_file(&rules).unwrap();
    until_shown(&handle, Some("the last reload failed"));
    fs::write(&rules, "2").unwrap();
    until_shown(&handle, None);
    assert_eq!(*in_use.lock(), "2");

    fs::write(&rules, "").unwrap();
    until_shown(&handle, Some("the last reload failed"));
    assert_eq!(*in_use.lock(), "2");
    // A user who requests the reload has emptied the file on purpose.
    assert_eq!(post(handle.admin_addr(), "/mgmt/v1/reload", "").status, 200);
    assert_eq!(*in_use.lock(), "");

    fs::write(&key, "new").unwrap();
    until_shown(&handle, Some(&format!("need a restart: {}", key.display())));
    fs::write(&key, "old").unwrap();
    until_shown(&handle, None);
}

#[test]
fn a_process_that_cannot_reload_reports_that_it_needs_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("example.yml");
    fs::write(&file, "grace: 20s").unwrap();
    yaml_settings_file(&file).unwrap();
    let handle = watching();

    fs::write(&file, "grace: 21s").unwrap();
    until_shown(
        &handle,
        Some(&format!("need a restart: {}", file.display())),
    );
    fs::write(&file, "grace: 20s").unwrap();
    until_shown(&handle, None);
}

#[test]
fn a_hanging_reload_times_out_and_the_next_one_succeeds() {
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

    let timed_out = post(admin, "/mgmt/v1/reload", "");
    assert_eq!(timed_out.status, 422);
    assert!(
        timed_out.text().contains("took longer than 200ms"),
        "{timed_out:?}"
    );

    assert_eq!(post(admin, "/mgmt/v1/reload", "").status, 200);
    let metrics = get(handle.probe_addr(), "/metrics").text();
    for outcome in ["success", "failure"] {
        let count = format!("mgmt_reloads_total{{outcome=\"{outcome}\"}} 1\n");
        assert!(metrics.contains(&count), "{metrics}");
    }
}
