//! Tests that the status and the log report what has happened to the program.

use std::fs;
use std::net::SocketAddr;
use std::process::Command;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::{TempDir, tempdir};
use testing::server::Server;
use testing::verdict::{self, Fault, Scene};
use testing::{Child, http, wait};

use crate::wrapped::{Wrapped, pid_in, read, state_of};

/// Each part of the program fails while a file `no-PART` exists.
const CONFIG: &str = "
restart: on-failure
startup: exec:test ! -e no-startup
ready: exec:test ! -e no-ready
live: exec:test ! -e no-live
drain: exec:true
undrain: exec:test ! -e no-undrain
save: exec:test ! -e no-save && echo data
restore: exec:test ! -e no-restore
save-dir: state
check-every: 500ms
check-timeout: 30s
watch-interval: 100ms
";
const REFUSED: &str = "state/container-init.state.refused";
const PROGRAM: &str = "test ! -e no-program && echo $$ > pid && exec sleep 600";

struct Container {
    init: Wrapped,
    dir: TempDir,
    _metrics: Server,
}

impl Container {
    fn start() -> Self {
        let dir = tempdir().unwrap();
        fs::write(dir.path().join("init.yml"), CONFIG).unwrap();
        let switch = dir.path().join("no-metrics");
        let metrics = Server::start(move |_| {
            (
                if switch.exists() { 500 } else { 200 },
                "orders 1\n".to_owned(),
            )
        });
        let metrics_from = format!("--metrics-from=http://{}/", metrics.address);
        let start = |mut command: Command| {
            command.envs(verdict::VARIABLES);
            Some(Child::start(command))
        };
        let args = [
            "--config=init.yml",
            &metrics_from,
            "--",
            "sh",
            "-c",
            PROGRAM,
        ];
        let init = Wrapped::start_by(dir.path(), &args, start).unwrap();
        Self {
            init,
            dir,
            _metrics: metrics,
        }
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.dir.path().join(name), text).unwrap();
    }

    fn remove(&self, name: &str) {
        fs::remove_file(self.dir.path().join(name)).unwrap();
    }

    fn signal(&self, signal: Signal) {
        kill_process(
            Pid::from_raw(pid_in(self.dir.path(), "pid")).unwrap(),
            signal,
        )
        .unwrap();
    }

    fn restart_with(&self, file: &str) {
        self.write(file, "");
        self.signal(Signal::KILL);
    }
}

impl Scene for Container {
    fn admin(&self) -> SocketAddr {
        self.init.admin
    }

    fn job_works(&mut self) -> bool {
        self.init.status("/readyz") == 200
            && self.init.status("/livez") == 200
            && self.init.metric("orders").is_some()
    }

    fn disturb(&mut self) {
        self.init.ctl("state save");
        assert_eq!(
            http::post(self.init.admin, "/mgmt/v1/signal", "[")
                .unwrap()
                .status,
            400
        );
    }
}

const FAULTS: &[Fault<Container>] = &[
    Fault {
        name: "the program crashes",
        stops_job: true,
        finding: "not running",
        inject: |it| it.restart_with("no-program"),
        repair: |it| it.remove("no-program"),
    },
    Fault {
        name: "the program is stopped",
        stops_job: true,
        finding: "SIGCONT",
        inject: |it| it.signal(Signal::STOP),
        repair: |it| it.signal(Signal::CONT),
    },
    Fault {
        name: "a restart hangs",
        stops_job: true,
        finding: "--startup has not",
        inject: |it| it.restart_with("no-startup"),
        repair: |it| it.remove("no-startup"),
    },
    Fault {
        name: "the readiness check fails",
        stops_job: true,
        finding: "--ready",
        inject: |it| it.write("no-ready", ""),
        repair: |it| it.remove("no-ready"),
    },
    Fault {
        name: "the liveness check fails",
        stops_job: true,
        finding: "--live",
        inject: |it| it.write("no-live", ""),
        repair: |it| it.remove("no-live"),
    },
    Fault {
        name: "the program's metrics fail",
        stops_job: true,
        finding: "--metrics-from",
        inject: |it| it.write("no-metrics", ""),
        repair: |it| it.remove("no-metrics"),
    },
    Fault {
        name: "the undrain hook fails",
        stops_job: true,
        finding: "--undrain",
        inject: |it| {
            it.write("no-undrain", "");
            it.init.ctl("drain");
            it.init.ctl_refused("undrain");
        },
        repair: |it| {
            it.remove("no-undrain");
            it.init.ctl("drain");
            it.init.ctl("undrain");
        },
    },
    Fault {
        name: "the save hook fails",
        stops_job: false,
        finding: "save hook",
        inject: |it| {
            it.write("no-save", "");
            it.init.ctl_refused("state save");
        },
        repair: |it| {
            it.remove("no-save");
            it.init.ctl("state save");
        },
    },
    Fault {
        name: "an earlier process has refused the state",
        stops_job: false,
        finding: "was refused at an earlier start",
        inject: |it| {
            it.init.ctl("state save");
            let file = it.dir.path().join("state/container-init.state");
            fs::rename(&file, file.with_extension("state.refused")).unwrap();
            it.restart_with("no-restore");
        },
        repair: |it| {
            it.remove("no-restore");
            it.init.until_status("/readyz", 200);
            it.init.ctl("state save");
            it.remove(REFUSED);
        },
    },
    Fault {
        name: "the configuration is invalid",
        stops_job: false,
        finding: "init.yml",
        inject: |it| it.write("init.yml", "redy: 1"),
        repair: |it| it.write("init.yml", CONFIG),
    },
];

#[test]
fn the_level_is_ok_exactly_while_the_program_works() {
    verdict::check(Container::start, FAULTS);
}

#[test]
fn an_exit_after_a_forwarded_signal_warns_of_skipped_hooks() {
    let script = "trap 'exit 0' USR1; echo $$ > pid; while :; do sleep 0.05; done";
    for (flags, is_warned) in [
        (&["--save=exec:true"][..], true),
        (&["--drain=exec:true"], true),
        (&["--save=exec:true", "--stop=SIGUSR1"], false),
        (&["--save-after-exit=exec:true"], false),
        (&[], false),
    ] {
        let dir = tempdir().unwrap();
        let mut init = Wrapped::ready(dir.path(), &[flags, &["--", "sh", "-c", script]].concat());
        pid_in(dir.path(), "pid");
        init.child.signal(testing::Signal::SIGUSR1);
        assert_eq!(init.child.end().code(), Some(0));
        let log = init.child.log().join("\n");
        assert_eq!(
            log.contains("set --stop SIGUSR1"),
            is_warned,
            "{flags:?}: {log}"
        );
    }
}

#[test]
fn the_status_says_that_a_hook_runs_a_paused_program() {
    let dir = tempdir().unwrap();
    let dir = dir.path();
    let hook = "--save=exec:echo > saving; until [ -e done ]; do sleep 0.05; done";
    let init = Wrapped::ready(dir, &[hook, "--", "sh", "-c", PROGRAM]);
    let pid = pid_in(dir, "pid");
    init.ctl("pause");

    let mut save = Child::start(init.ctl_command("state save"));
    wait::until("the hook runs", || !read(dir, "saving").is_empty());
    assert_ne!(state_of(pid), Some('T'));
    let status = init.ctl("status");
    assert!(
        status.contains("paused, but running") && !status.contains("frozen"),
        "{status}"
    );

    fs::write(dir.join("done"), "").unwrap();
    assert!(save.end().success());
    assert!(init.ctl("status").contains("frozen by a pause"));
}

#[test]
fn a_slow_start_is_a_warning_before_it_is_trouble() {
    let level = |init: &Wrapped| {
        let status = http::get(init.admin, "/mgmt/v1/status").unwrap().json();
        status["service"]["level"].as_str().unwrap().to_owned()
    };
    for flags in [&["--startup=file:started"][..], &[]] {
        let dir = tempdir().unwrap();
        let dir = dir.path();
        let program = ["--", "sh", "-c", PROGRAM];
        let checks = [
            "--ready=file:started",
            "--check-every=50ms",
            "--restart=on-failure",
        ];
        let args = [flags, &checks, &program].concat();

        // Only the first start of a process gets a few seconds of patience from the management interface.
        fs::write(dir.join("started"), "").unwrap();
        let init = Wrapped::ready(dir, &args);
        fs::remove_file(dir.join("started")).unwrap();
        wait::until("a started program is trouble", || level(&init) == "trouble");

        let pid = pid_in(dir, "pid");
        kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL).unwrap();
        wait::until("the program has restarted", || pid_in(dir, "pid") != pid);
        wait::until("the start is a warning", || level(&init) == "warning");
        assert!(init.ctl("status").contains("ready check"), "{flags:?}");
        assert_eq!(init.status("/readyz"), 503);

        let start = |mut command: Command| {
            command.env("TEST_EVENT_LIFETIME", "100ms");
            Some(Child::start(command))
        };
        let impatient = Wrapped::start_by(dir, &args, start).unwrap();
        wait::until("a long start is trouble", || level(&impatient) == "trouble");
    }
}
