//! The Debian packages that each command needs. Their names are the same in Debian 12 and 13.

use std::path::Path;

use self::Evidence::{File, Program, Succeeds};
use super::on_path;
use crate::process::succeeds;

/// A Debian package, and how to tell that the machine has its content, from whatever source.
pub(super) struct Package {
    pub(super) name: &'static str,
    evidence: Evidence,
}

enum Evidence {
    Program(&'static str),
    File(&'static str),
    Succeeds(&'static str, &'static [&'static str]),
}

/// Debian 12 has this package only in its backports.
pub(super) const VALKEY: Package = program("valkey-server");

pub(super) const DOCKER: &[Package] = &[package("docker.io", Program("docker"))];

/// Debian 13 has version 2.26. The package of Debian 12 is too old.
pub(super) const COMPOSE: &[Package] = &[package(
    "docker-compose",
    Succeeds("docker", &["compose", "version"]),
)];

pub(super) const STAND_INS: &[Package] = &[program("mmdebstrap")];

pub(super) const REGISTRY: &[Package] = &[program("docker-registry")];

pub(super) const VIRTUAL_MACHINE: &[Package] = &[
    package("busybox-static", Program("busybox")),
    package("qemu-system-x86", Program("qemu-system-x86_64")),
];

pub(super) const PODMAN: &[Package] = &[
    package("aardvark-dns", File("/usr/lib/podman/aardvark-dns")),
    package("busybox-static", Program("busybox")),
    package("netavark", File("/usr/lib/podman/netavark")),
    program("podman"),
];

pub(super) const KUBERNETES_NODE: &[Package] = &[
    package("busybox-static", Program("busybox")),
    program("conntrack"),
    package("containernetworking-plugins", File("/usr/lib/cni/bridge")),
    package("iproute2", Program("ip")),
    program("iptables"),
    program("openssl"),
    program("redis-server"),
];

pub(super) const PYTHON: &[Package] = &[
    package("python3", File("/usr/bin/python3")),
    package(
        "python3-venv",
        Succeeds("python3", &["-c", "import ensurepip, venv"]),
    ),
];

pub(super) const TESTS: &[Package] = &[
    // Servers.
    package("dnsmasq-base", Program("dnsmasq")),
    package("etcd-server", Program("etcd")),
    program("memcached"),
    program("nginx"),
    package("postgresql", File("/usr/lib/postgresql")),
    package("prometheus", Program("promtool")),
    program("redis-server"),
    VALKEY,
    // Clients, runtimes and a browser.
    program("chromium"),
    package("default-jdk-headless", Program("javac")),
    package("etcd-client", Program("etcdctl")),
    package(
        "fonts-dejavu-core",
        File("/usr/share/fonts/truetype/dejavu"),
    ),
    package("libmemcached-tools", Program("memccapable")),
    package("nodejs", Program("node")),
    package("php-cli", Program("php")),
    package("php-memcache", Succeeds("php", &["--ri", "memcache"])),
    package("php-memcached", Succeeds("php", &["--ri", "memcached"])),
    package("php-redis", Succeeds("php", &["--ri", "redis"])),
    package(
        "python3-memcache",
        Succeeds("/usr/bin/python3", &["-c", "import memcache"]),
    ),
    package(
        "python3-pylibmc",
        Succeeds("/usr/bin/python3", &["-c", "import pylibmc"]),
    ),
    package("ruby-redis", Succeeds("ruby", &["-e", "require 'redis'"])),
    // The tools that the images replace, as references.
    program("catatonit"),
    program("cron"),
    program("dumb-init"),
    program("nutcracker"),
    program("parallel"),
    program("tini"),
    // Programs and libraries that write, rotate and compress logs.
    package("apache2-utils", Program("rotatelogs")),
    program("bzip2"),
    program("cronolog"),
    package("daemontools", Program("multilog")),
    package("liblog4j2-java", File("/usr/share/java/log4j-core.jar")),
    package(
        "liblogback-java",
        File("/usr/share/java/logback-classic.jar"),
    ),
    program("bindfs"),
    program("fuse-overlayfs"),
    program("logrotate"),
    package("runit", Program("svlogd")),
    package("xz-utils", Program("xz")),
    program("zstd"),
    // Utilities.
    program("curl"),
    program("faketime"),
    program("git"),
    package("iproute2", Program("ip")),
    program("jq"),
    program("openssl"),
    package("procps", Program("kill")),
    program("strace"),
];

/// The peers that the benchmarks need beyond [`TESTS`].
pub(super) const BENCHMARKS: &[Package] = &[
    package("collectd-core", Program("collectd")),
    program("haproxy"),
    package(
        "libnginx-mod-http-js",
        File("/usr/lib/nginx/modules/ngx_http_js_module.so"),
    ),
    package("ninja-build", Program("ninja")),
    program("rclone"),
    package("ripgrep", Program("rg")),
    package("rsyslog", Program("rsyslogd")),
];

const fn package(name: &'static str, evidence: Evidence) -> Package {
    Package { name, evidence }
}

/// A package with a program of the same name.
const fn program(name: &'static str) -> Package {
    package(name, Program(name))
}

impl Package {
    pub(super) fn is_installed(&self) -> bool {
        match self.evidence {
            Program(name) => on_path(name),
            File(path) => Path::new(path).exists(),
            Succeeds(program, arguments) => succeeds(program, arguments),
        }
    }
}
