//! Compares `workqueue-worker` with beanstalkd, which keeps a queue on disk, with `xargs` and GNU parallel,
//! which run a command for each file, and with Celery, RQ and BullMQ, whose workers are processes that
//! keep running.
//!
//! In reading order: `server` starts the queue and has a client for it. The groups of measurements
//! are `lifecycles` (items submitted, claimed and done), `commands` and `copies` (a process for each item),
//! `staying` (one process for many items), `redis` (a queue on a Redis server) and `footprint`
//! (size, memory, latency, a million items).

mod commands;
mod footprint;
mod lifecycles;
mod redis;
mod server;
mod staying;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "workqueue-worker",
    binary: "workqueue-worker",
    peers: "beanstalkd, xargs, GNU parallel, Celery, RQ and BullMQ",
    peer: "beanstalkd",
    programs: &[
        ("beanstalkd", "-v"),
        ("parallel", "--version"),
        ("xargs", "--version"),
        ("redis-server", "--version"),
    ],
    pinned: false,
    method: "all programs share all cores and keep their state on the same disk; figures are \
             medians, with the spread in parentheses (highest minus lowest, in % of the median)",
    groups: &[
        ("lifecycles", lifecycles::run),
        ("commands", commands::run),
        ("copies", commands::run_copies),
        ("staying", staying::run),
        ("redis", redis::run),
        ("takeover", redis::takeover),
        ("footprint", footprint::run),
    ],
    soak: None,
};
