//! Compares `log-sidecar` with rsyslog and Fluent Bit, which also read log files and upload them.
//!
//! In reading order: `saver` has logs, log-sidecar and a store for them, `rclone` is a client of that
//! store, and `rsyslog` and `fluent_bit` run the peers. The groups of measurements are `saving` (one
//! large log), `steady` (a growing log, until `levelling` says that memory is flat), `many_files` (a
//! drain of 1,000 and of 10,000 files), `memory` (following 10,100 files), `old_archive` (a start
//! beside two million objects in the simulated `store`) and `everyday` (searches, `prune` and options).

mod everyday;
mod fluent_bit;
mod levelling;
mod many_files;
mod memory;
mod old_archive;
mod rclone;
mod rsyslog;
mod saver;
mod saving;
mod steady;
#[expect(
    clippy::unwrap_used,
    reason = "the tests of log-sidecar share this server"
)]
#[path = "../../images/log-sidecar/tests/it/old_archive/store.rs"]
mod store;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "log-sidecar",
    peer: ("rsyslog", "rsyslogd"),
    programs: &[
        ("rsyslogd", "-v"),
        ("chrt", ""),
        ("zstd", "-V"),
        ("rclone", "version"),
        ("rg", "-V"),
        ("openssl", "version"),
    ],
    packages: &[testing::seaweed::PACKAGE],
    pinned: true,
    ordinary: "CPU time to compress and upload logs, per GB",
    method: "Each program compresses a web server's log with zstd, and uploads it to the same S3 \
             store on loopback, on one core. A log with a rate grows until the memory of all programs \
             has levelled off; the other is a backlog of 400 MB. rsyslog pipes its lines through `zstd -1` and `rclone rcat` with `omprog`, and \
             all these processes count.",
    groups: &[
        ("saving", saving::run),
        ("steady", steady::run),
        ("many-files", many_files::run),
        ("memory", memory::run),
        ("old-archive", old_archive::run),
        ("everyday", everyday::run),
    ],
    soak: None,
};
