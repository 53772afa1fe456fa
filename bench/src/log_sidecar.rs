//! Compares `log-sidecar` with rsyslog, which also reads log files and writes them elsewhere.
//!
//! In reading order: `saver` has logs, log-sidecar and a store for them. The groups of measurements
//! are `saving` (one large log), `many_files` (a drain of 1,000 and of 10,000 files), `memory`
//! (following 10,100 files) and `old_archive` (a start beside two million objects).

mod many_files;
mod memory;
mod old_archive;
mod saver;
mod saving;

use crate::Image;

const RSYSLOG: &str = "rsyslog";

pub(crate) const IMAGE: Image = Image {
    name: "log-sidecar",
    peer: (RSYSLOG, "rsyslogd"),
    programs: &[("rsyslogd", "-v"), ("zstd", "-V"), ("openssl", "version")],
    packages: &[testing::seaweed::PACKAGE],
    pinned: true,
    ordinary: "Logs compressed and saved per CPU second",
    method: "Each program saves a web server's log of 400 MB, on one core. The work differs: \
             log-sidecar compresses with zstd and uploads to an S3 store on loopback, and rsyslog \
             writes a local file with gzip at its fastest level.",
    size_goal: 12.0,
    groups: &[
        ("saving", saving::run),
        ("many-files", many_files::run),
        ("memory", memory::run),
        ("old-archive", old_archive::run),
    ],
    soak: None,
};
