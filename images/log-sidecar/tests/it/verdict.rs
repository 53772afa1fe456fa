//! The status leaves `ok` while the application's lines do not reach a lasting archive.

mod bucket;

use std::fs::{self, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;

use testing::verdict::{self, Fault, Scene, VARIABLES};
use testing::{Child, child, free_address, http, wait};

use crate::harness::Rig;

const CONFIG: &str = "cut: {age: 100ms}";

struct Pod {
    sidecar: Child,
    rig: Rig,
    admin: SocketAddr,
    /// The name of the file that the application writes.
    file: &'static str,
    lines: u32,
}

impl Pod {
    fn start() -> Self {
        // Permissions do not restrict root.
        let is_root = rustix::process::geteuid().is_root();
        let mut rig = if is_root {
            Rig::unprivileged(CONFIG).unwrap()
        } else {
            Rig::new(CONFIG)
        };
        for (name, value) in VARIABLES {
            rig = rig.with_variable(name, value);
        }
        rig.configure("*.log*");
        let admin = free_address();
        let sidecar = rig.start_with_ports(free_address(), admin);
        let mut pod = Self {
            sidecar,
            rig,
            admin,
            file: "a.log",
            lines: 0,
        };
        pod.write_line();
        pod
    }

    fn write_line(&mut self) {
        self.lines += 1;
        self.rig.write(self.file, &format!("line {}\n", self.lines));
    }

    fn switch_to(&mut self, file: &'static str) {
        self.file = file;
        self.write_line();
    }

    fn restart(&mut self, pattern: &str) {
        self.sidecar.kill();
        self.rig.configure(pattern);
        self.sidecar = self.rig.start_with_ports(free_address(), self.admin);
    }

    fn reload(&self, pattern: &str) {
        self.rig.configure(pattern);
        http::post(self.admin, "/mgmt/v1/reload", "").unwrap();
    }

    fn set_mode(&self, name: &str, mode: u32) {
        fs::set_permissions(self.rig.path(name), Permissions::from_mode(mode)).unwrap();
    }
}

impl Scene for Pod {
    fn admin(&self) -> SocketAddr {
        self.admin
    }

    /// Whether the last line is in the archive. If it is, the application writes the next one.
    fn job_works(&mut self) -> bool {
        let saved = String::from_utf8(self.rig.run(&["cat"]).stdout).unwrap();
        let is_saved = saved.contains(&format!("line {}\n", self.lines));
        if is_saved {
            self.write_line();
        }
        is_saved
    }

    fn disturb(&mut self) {
        let logs = self.rig.logs();
        fs::rename(
            logs.join("a.log"),
            logs.join(format!("a.log.{}", self.lines)),
        )
        .unwrap();
        self.write_line();
    }
}

#[test]
fn the_level_follows_the_faults() {
    let faults: &[Fault<Pod>] = &[
        Fault {
            name: "wrong pattern",
            stops_job: true,
            finding: "/logs/*.txt",
            inject: |pod| {
                pod.restart("*.txt");
                pod.switch_to("b.log");
            },
            repair: |pod| pod.reload("*.log*"),
        },
        Fault {
            name: "wrong pattern after a reload",
            stops_job: true,
            finding: "/logs/*.txt",
            inject: |pod| {
                pod.reload("*.txt");
                pod.switch_to("b.log");
            },
            repair: |pod| pod.reload("*.log*"),
        },
        Fault {
            name: "unreadable directory",
            stops_job: true,
            finding: "cannot read",
            inject: |pod| {
                pod.set_mode("logs", 0o300);
                pod.switch_to("b.log");
            },
            repair: |pod| pod.set_mode("logs", 0o755),
        },
        Fault {
            name: "inaccessible store",
            stops_job: true,
            finding: "fails: ",
            inject: |pod| {
                pod.set_mode("store", 0);
                pod.write_line();
            },
            repair: |pod| pod.set_mode("store", 0o755),
        },
        Fault {
            name: "invalid configuration",
            stops_job: false,
            finding: "reload failed",
            inject: |pod| pod.reload("**"),
            repair: |pod| pod.reload("*.log*"),
        },
    ];
    verdict::check(Pod::start, faults);
}

#[test]
fn an_archive_on_an_anonymous_volume_is_a_warning() {
    testing::needs::namespaces(&["-rm"]);
    for (name, is_anonymous) in [("5e".repeat(32), true), ("shop_saved".to_owned(), false)] {
        let rig = Rig::new(CONFIG);
        rig.write("a.log", "line\n");
        let dirs = [&format!("volumes/{name}/_data"), "store"].map(|dir| rig.path(dir));
        for dir in &dirs {
            fs::create_dir_all(dir).unwrap();
        }
        let script = format!("mount --bind {:?} {:?} && exec \"$@\"", dirs[0], dirs[1]);
        let mut run = rig.command(&["run", "--probe-addr=127.0.0.1:0", "--log-format=json"]);
        run.env("LOG_SIDECAR_ADMIN_ADDR", "127.0.0.1:0");
        let sidecar = Child::start(child::through(
            &["unshare", "-rm", "sh", "-c", &script, "sh"],
            &run,
        ));
        sidecar.logged("following logs");

        let expected = if is_anonymous { "warning" } else { "ok" };
        wait::until(expected, || {
            let status = http::get(sidecar.address("admin"), "/mgmt/v1/status").unwrap();
            status.json()["service"]["level"] == expected
                && status.text().contains("anonymous volume") == is_anonymous
        });
    }
}

#[test]
fn a_log_volume_without_space_or_inodes_is_a_warning_until_it_is_freed() {
    testing::needs::namespaces(&["-rm"]);
    for limit in ["size=64k", "nr_inodes=4"] {
        let rig = Rig::new(CONFIG);
        let script = format!(
            "mount -t tmpfs -o {limit} logs \"$0\" && cd \"$0\" && echo line > a.log && touch b.log && \
             {{ head -c 100000 /dev/zero > filler; exec \"$@\"; }}"
        );
        let mut run = rig.command(&["run", "--probe-addr=127.0.0.1:0", "--log-format=json"]);
        run.env("LOG_SIDECAR_ADMIN_ADDR", "127.0.0.1:0");
        let logs = rig.logs();
        let wrapper = [
            "unshare",
            "-rm",
            "sh",
            "-c",
            &script,
            logs.to_str().unwrap(),
        ];
        let sidecar = Child::start(child::through(&wrapper, &run));
        let status = || http::get(sidecar.address("admin"), "/mgmt/v1/status").unwrap();
        wait::until("the warning", || {
            let status = status();
            status.json()["service"]["level"] == "warning" && status.text().contains("logs is full")
        });

        // Renaming a log causes a search at once.
        let volume = format!("/proc/{}/cwd", sidecar.pid());
        fs::remove_file(format!("{volume}/filler")).unwrap();
        fs::rename(format!("{volume}/b.log"), format!("{volume}/c.log")).unwrap();
        wait::until("the warning ends", || {
            status().json()["service"]["level"] == "ok"
        });
    }
}
