//! Compares `log-sidecar` with rsyslog and syslog-ng, which also read log files and write them
//! elsewhere.
//!
//! In reading order: `saver` has logs, log-sidecar and a store for them. The groups of measurements
//! are `archive` (bytes saved per second of CPU), `many_files` (a drain of 1,000 and of 10,000
//! files), `reading` (reading logs back), `footprint` (size, memory, idle CPU, delay) and `spare`
//! (how much an application on the same core slows down).

mod archive;
mod footprint;
mod many_files;
mod reading;
mod saver;
mod spare;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "log-sidecar",
    binary: "log-sidecar",
    peers: "rsyslog and syslog-ng",
    peer: "rsyslogd",
    programs: &[("rsyslogd", "-v"), ("docker", "--version")],
    pinned: true,
    method: "logs have nginx's combined format and are in the page cache; the store is SeaweedFS \
             on loopback, unless a folder is named; CPU is the user and system time of the \
             program under test; figures are medians, with the spread in parentheses (highest \
             minus lowest, in % of the median)",
    groups: &[
        ("archive", archive::run),
        ("many-files", many_files::run),
        ("reading", reading::run),
        ("footprint", footprint::run),
        ("spare", spare::run),
    ],
    soak: None,
};
