//! `setup`: installs missing Debian packages and tools. If nothing is missing, it returns at once and
//! needs no network.

mod cargo_tools;
mod compose;
mod conda;
mod kubernetes;
mod mdbook;
mod policy;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use e2e::{docker, wait};

use self::policy::Policy;
use crate::process::{command, run as run_command, succeeds};

/// The Python packages with the linter and the type checker for Python.
pub(crate) const RUFF: &str = "ruff==0.17.8";
pub(crate) const MYPY: &str = "mypy==2.5.0";
/// Debian 12 has this package only in its backports.
const VALKEY: &str = "valkey-server";
/// File with the source of these backports.
const BACKPORTS_FILE: &str = "/etc/apt/sources.list.d/bookworm-backports.list";
/// Time limit for the Docker daemon to respond after its start.
const ENGINE_WITHIN: Duration = Duration::from_secs(30);

/// A Debian package that the automation needs.
struct Need {
    package: &'static str,
    purpose: &'static str,
    /// Whether the machine has what the package contains, from whatever source.
    is_installed: fn() -> bool,
}

const COMPILER: [Need; 1] = [Need {
    package: "build-essential",
    purpose: "a C compiler, for the memory allocator",
    is_installed: || on_path("cc") && on_path("make"),
}];

const CONTAINERS: [Need; 1] = [Need {
    package: "docker.io",
    purpose: "Docker engine and client",
    is_installed: || on_path("docker"),
}];

const STAND_INS: [Need; 1] = [Need {
    package: "mmdebstrap",
    purpose: "builds stand-ins for images that cannot be pulled",
    is_installed: || on_path("mmdebstrap"),
}];

const VIRTUAL_MACHINE: [Need; 2] = [
    Need {
        package: "qemu-system-x86",
        purpose: "a virtual machine with cgroup v2",
        is_installed: || on_path("qemu-system-x86_64"),
    },
    Need {
        package: "busybox-static",
        purpose: "the shell of the virtual machine",
        is_installed: || on_path("busybox"),
    },
];

const PODMAN: [Need; 3] = [
    Need {
        package: "podman",
        purpose: "the manual's blocks under Podman",
        is_installed: || on_path("podman"),
    },
    Need {
        package: "netavark",
        purpose: "Podman's networks",
        is_installed: || Path::new("/usr/lib/podman/netavark").exists(),
    },
    Need {
        package: "aardvark-dns",
        purpose: "name resolution in Podman's networks",
        is_installed: || Path::new("/usr/lib/podman/aardvark-dns").exists(),
    },
];

const PYTHON: [Need; 2] = [
    Need {
        package: "python3",
        purpose: "clients and tools in Python",
        is_installed: || on_path("python3"),
    },
    Need {
        package: "python3-venv",
        purpose: "environments for Python packages",
        is_installed: || succeeds("python3", &["-c", "import ensurepip, venv"]),
    },
];

const PEERS: [Need; 20] = [
    Need {
        package: "etcd-client",
        purpose: "etcdctl, which restores a snapshot of a released version",
        is_installed: || on_path("etcdctl"),
    },
    Need {
        package: "redis-server",
        purpose: "a real Redis server for tests",
        is_installed: || on_path("redis-server"),
    },
    Need {
        package: "memcached",
        purpose: "a real memcached server for tests",
        is_installed: || on_path("memcached"),
    },
    Need {
        package: "nutcracker",
        purpose: "twemproxy, to compare with ambassador-proxy",
        is_installed: || on_path("nutcracker"),
    },
    Need {
        package: "etcd-server",
        purpose: "a backend of leader-elector, also used for comparison",
        is_installed: || on_path("etcd"),
    },
    Need {
        package: "libmemcached-tools",
        purpose: "memccapable, which tests servers",
        is_installed: || on_path("memccapable"),
    },
    Need {
        package: "openjdk-17-jdk-headless",
        purpose: "a JVM and compiler for JMX tests",
        is_installed: || on_path("java") && on_path("javac"),
    },
    Need {
        package: "logrotate",
        purpose: "rotates and compresses logs in tests",
        is_installed: || on_path("logrotate"),
    },
    Need {
        package: "parallel",
        purpose: "to compare with workqueue-worker",
        is_installed: || on_path("parallel"),
    },
    Need {
        package: "zstd",
        purpose: "zstdcat, which reads what log-sidecar saves",
        is_installed: || on_path("zstdcat"),
    },
    Need {
        package: "rclone",
        purpose: "uploads for rsyslog, to compare with log-sidecar",
        is_installed: || on_path("rclone"),
    },
    Need {
        package: "tar",
        purpose: "GNU tar, which unpacks state of released versions",
        is_installed: || on_path("tar"),
    },
    Need {
        package: "curl",
        purpose: "sends requests in upgrade tests",
        is_installed: || on_path("curl"),
    },
    Need {
        package: "jq",
        purpose: "parses responses in upgrade tests",
        is_installed: || on_path("jq"),
    },
    Need {
        package: "php-cli",
        purpose: "clients in PHP",
        is_installed: || on_path("php"),
    },
    Need {
        package: "php-redis",
        purpose: "PHP's client for Redis",
        is_installed: || succeeds("php", &["-r", "exit(extension_loaded('redis') ? 0 : 1);"]),
    },
    Need {
        package: "ruby-redis",
        purpose: "Ruby, and its client for Redis",
        is_installed: || succeeds("ruby", &["-e", "require 'redis'"]),
    },
    Need {
        package: "tini",
        purpose: "an init program to which container-init is compared",
        is_installed: || on_path("tini"),
    },
    Need {
        package: "dumb-init",
        purpose: "an init program to which container-init is compared",
        is_installed: || on_path("dumb-init"),
    },
    Need {
        package: "catatonit",
        purpose: "an init program to which container-init is compared",
        is_installed: || on_path("catatonit"),
    },
];

/// Packages that also start a service when they are installed. Only their programs are needed, and
/// the services would occupy well-known ports.
const PROGRAMS: [Need; 9] = [
    Need {
        package: VALKEY,
        purpose: "a store of workqueue-worker that has the command WAITAOF",
        is_installed: || on_path("valkey-server"),
    },
    Need {
        package: "docker-registry",
        purpose: "a registry to which the tests publish a release",
        is_installed: || on_path("docker-registry"),
    },
    Need {
        package: "prometheus",
        purpose: "promtool, and a real Prometheus to scrape images",
        is_installed: || on_path("prometheus") && on_path("promtool"),
    },
    Need {
        package: "collectd-core",
        purpose: "to compare with metrics-adapter for statsd",
        is_installed: || on_path("collectd"),
    },
    Need {
        package: "postgresql",
        purpose: "a database that a command of workqueue-worker starts",
        is_installed: || Path::new("/usr/lib/postgresql").exists(),
    },
    Need {
        package: "rsyslog",
        purpose: "to compare with log-sidecar",
        is_installed: || on_path("rsyslogd"),
    },
    Need {
        package: "openssl",
        purpose: "the lower bound for the CPU time of log-sidecar",
        is_installed: || on_path("openssl"),
    },
    Need {
        package: "haproxy",
        purpose: "to compare with ambassador-proxy",
        is_installed: || on_path("haproxy"),
    },
    Need {
        package: "libnginx-mod-http-js",
        purpose: "nginx, to compare with scatter-gather",
        is_installed: || {
            on_path("nginx") && Path::new("/usr/lib/nginx/modules/ngx_http_js_module.so").exists()
        },
    },
];

/// A browser for the tests of web UIs. The packages that it recommends would start services.
const BROWSER: [Need; 2] = [
    Need {
        package: "chromium",
        purpose: "a browser, to test the web UIs",
        is_installed: || on_path("chromium"),
    },
    Need {
        package: "fonts-dejavu-core",
        purpose: "a font for the browser",
        is_installed: || Path::new("/usr/share/fonts/truetype/dejavu").exists(),
    },
];

/// Programs and libraries that write, rotate and compress logs in the tests of log-sidecar. The
/// packages that they recommend would start services.
const LOG_WRITERS: [Need; 8] = [
    Need {
        package: "apache2-utils",
        purpose: "rotatelogs, which writes logs",
        is_installed: || on_path("rotatelogs"),
    },
    Need {
        package: "bzip2",
        purpose: "compresses rotated logs in tests",
        is_installed: || on_path("bzip2"),
    },
    Need {
        package: "cronolog",
        purpose: "a program that writes logs",
        is_installed: || on_path("cronolog"),
    },
    Need {
        package: "daemontools",
        purpose: "multilog, which writes logs",
        is_installed: || on_path("multilog"),
    },
    Need {
        package: "liblog4j2-java",
        purpose: "a Java library that writes logs",
        is_installed: || Path::new("/usr/share/java/log4j-core.jar").exists(),
    },
    Need {
        package: "liblogback-java",
        purpose: "a Java library that writes logs",
        is_installed: || Path::new("/usr/share/java/logback-classic.jar").exists(),
    },
    Need {
        package: "runit",
        purpose: "svlogd, which writes logs",
        is_installed: || on_path("svlogd"),
    },
    Need {
        package: "xz-utils",
        purpose: "compresses rotated logs in tests",
        is_installed: || on_path("xz"),
    },
];

/// Installs everything that the xtask commands need.
pub(crate) fn run() -> Result<()> {
    for_tests()?;
    for_lints()?;
    for_site()?;
    install(&[&STAND_INS])?;
    for_containers()?;
    kubernetes::install();
    Ok(())
}

/// Installs the tools that build the tests.
pub(crate) fn for_building_tests() -> Result<()> {
    install(&[&COMPILER])?;
    cargo_tools::NEXTEST.install()
}

/// Installs the servers, clients and peers that the tests run.
pub(crate) fn for_running_tests() -> Result<()> {
    install(&[&PEERS, &PYTHON])?;
    install_programs()?;
    kubernetes::install_kubectl();
    kubernetes::install_helm();

    // A test would install these too, but within its own time limit.
    for package in [
        testing::python::REDIS_APPLICATIONS,
        testing::python::MOTO,
        testing::python::DUCKDB,
        testing::seaweed::PACKAGE,
    ] {
        if let Err(reason) = testing::python::install(package) {
            println!("setup: the tests that need {package} will be skipped: {reason}");
        }
    }
    Ok(())
}

/// Installs everything for `cargo xtask test`.
pub(crate) fn for_tests() -> Result<()> {
    for_building_tests()?;
    for_running_tests()
}

/// Installs the packages for `cargo xtask e2e`.
pub(crate) fn for_tests_in_containers() -> Result<()> {
    for_tests()?;
    for_containers()
}

/// Installs the packages for `cargo xtask kubernetes`. Only a missing test runner is an error.
pub(crate) fn for_tests_on_node() -> Result<()> {
    start_engine();
    kubernetes::install();
    cargo_tools::NEXTEST.install()
}

/// Installs the tools for `cargo xtask lint`.
pub(crate) fn for_lints() -> Result<()> {
    install(&[&COMPILER, &PYTHON])?;
    for package in [RUFF, MYPY] {
        testing::python::install(package).map_err(anyhow::Error::msg)?;
        println!("setup: found {package}");
    }
    cargo_tools::DENY.install()
}

/// Installs mdBook for `cargo xtask site`, and returns its path.
pub(crate) fn for_site() -> Result<PathBuf> {
    mdbook::install()
}

/// Installs the packages for building and starting containers.
pub(crate) fn for_containers() -> Result<()> {
    install(&[&COMPILER, &CONTAINERS])?;
    start_engine();
    compose::install()
}

/// Installs the packages for building stand-ins of third-party images. Machines that reach a registry
/// do not need them.
pub(crate) fn for_stand_ins() -> Result<()> {
    install(&[&STAND_INS])
}

/// Installs Podman, with name resolution between containers.
pub(crate) fn for_podman() -> Result<()> {
    install_with(&[&PODMAN], &["--no-install-recommends"])
}

/// Installs the packages for `tests/vm/run.sh`.
pub(crate) fn for_virtual_machine() -> Result<()> {
    install_with(&[&VIRTUAL_MACHINE], &["--no-install-recommends"])
}

fn install(needs: &[&[Need]]) -> Result<()> {
    install_with(needs, &[])
}

/// Installs the packages that bring services, without starting a service now or at the next boot, and
/// those whose recommended packages would bring services.
fn install_programs() -> Result<()> {
    let mut services = Vec::new();
    for need in PROGRAMS.iter().filter(|need| !(need.is_installed)()) {
        // The service of `collectd-core` is called `collectd`.
        services.push(need.package.trim_end_matches("-core"));
    }

    let will_install = !services.is_empty() && is_root() && is_debian();
    if will_install && services.contains(&VALKEY) {
        add_backports()?;
    }
    let policy = if will_install {
        Policy::deny(&services)?
    } else {
        None
    };
    // The recommended packages would bring more services.
    let needs: [&[Need]; 3] = [&PROGRAMS, &LOG_WRITERS, &BROWSER];
    let installed = install_with(&needs, &["--no-install-recommends"]);
    drop(policy);
    installed?;

    for service in services {
        if !succeeds("update-rc.d", &[service, "disable"]) {
            println!(
                "setup: the service {service} could not be disabled; it may start at the next boot"
            );
        }
    }
    Ok(())
}

/// Lets Debian 12 find the packages of its backports, unless it knows Valkey already. They are installed only by name.
fn add_backports() -> Result<()> {
    let version = std::fs::read_to_string("/etc/debian_version").unwrap_or_default();
    if !version.starts_with("12.") || succeeds("apt-cache", &["show", VALKEY]) {
        return Ok(());
    }
    println!("setup: adding {BACKPORTS_FILE}, for {VALKEY}");
    let source = "deb http://deb.debian.org/debian bookworm-backports main\n";
    std::fs::write(BACKPORTS_FILE, source)
        .with_context(|| format!("cannot write the apt source {BACKPORTS_FILE}"))
}

/// Installs the packages that are missing. `options` are for `apt-get install`.
fn install_with(needs: &[&[Need]], options: &[&str]) -> Result<()> {
    let mut present = Vec::new();
    let mut missing = Vec::new();
    for need in needs.iter().copied().flatten() {
        if (need.is_installed)() {
            present.push(need.package);
        } else {
            println!("setup: {} is missing ({})", need.package, need.purpose);
            missing.push(need);
        }
    }
    if !present.is_empty() {
        println!("setup: found {}", present.join(" "));
    }
    if missing.is_empty() {
        return Ok(());
    }

    let packages: Vec<&str> = missing.iter().map(|need| need.package).collect();
    let names = packages.join(" ");
    if !is_debian() {
        bail!("this is not Debian: install the packages that correspond to: {names}");
    }
    if !is_root() {
        bail!("these packages are missing. Run as root: apt-get update && apt-get install {names}");
    }
    run_apt(&["-q", "update"])?;
    run_apt(&[&["-q", "install", "--yes"], options, &packages].concat())?;

    for need in missing {
        ensure!(
            (need.is_installed)(),
            "the package {} was installed, but its program is still not found",
            need.package
        );
    }
    Ok(())
}

/// Runs `apt-get` non-interactively.
fn run_apt(arguments: &[&str]) -> Result<()> {
    let mut command = command("apt-get", arguments);
    command
        .env("DEBIAN_FRONTEND", "noninteractive")
        .env("NEEDRESTART_SUSPEND", "1");
    run_command(&mut command)
}

/// Starts Docker if it is not running, as on a machine without systemd. Callers that need Docker must
/// check that it is reachable.
fn start_engine() {
    if docker::engine_is_reachable() || !is_root() || !on_path("docker") {
        return;
    }
    println!("setup: the Docker daemon is not reachable; starting it");
    if let Err(error) = try_start_engine() {
        println!("setup: the Docker engine could not be started: {error:#}");
    }
}

fn try_start_engine() -> Result<()> {
    run_command(&mut command("service", &["docker", "start"]))?;
    wait::until("the Docker engine", ENGINE_WITHIN, || {
        Ok(docker::engine_is_reachable().then_some(()))
    })
}

fn is_debian() -> bool {
    Path::new("/etc/debian_version").exists()
}

fn is_root() -> bool {
    command("id", &["-u"])
        .output()
        .is_ok_and(|output| output.stdout.trim_ascii() == b"0")
}

/// Whether a program is in a directory of `PATH`, or in Debian's directory for daemons.
fn on_path(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    std::env::split_paths(&path)
        .chain([PathBuf::from("/usr/sbin")])
        .any(|dir| dir.join(program).is_file())
}
