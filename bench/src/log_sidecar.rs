//! Compares `log-sidecar` with rsyslog, which also reads log files and writes them elsewhere.
//!
//! In reading order: `saver` has logs, log-sidecar and a store for them, and `rsyslog` runs the peer.
//! The groups of measurements are `saving` (one large log), `many_files` (a drain of 1,000 and of
//! 10,000 files), `memory` (following 10,100 files) and `old_archive` (a start beside two million
//! objects).

mod many_files;
mod memory;
mod old_archive;
mod rsyslog;
mod saver;
mod saving;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "log-sidecar",
    peer: ("rsyslog", "rsyslogd"),
    programs: &[
        ("rsyslogd", "-v"),
        ("chrt", ""),
        ("zstd", "-V"),
        ("rclone", "version"),
        ("openssl", "version"),
    ],
    packages: &[testing::seaweed::PACKAGE],
    pinned: true,
    ordinary: "CPU time to compress and upload logs, per GB",
    method: "Each program compresses a web server's log of 400 MB with zstd, and uploads it to the \
             same S3 store on loopback, on one core. rsyslog pipes its lines through `zstd -1` and \
             `rclone rcat` with `omprog`, and all these processes count.",
    groups: &[
        ("saving", saving::run),
        ("many-files", many_files::run),
        ("memory", memory::run),
        ("old-archive", old_archive::run),
    ],
    soak: None,
};
