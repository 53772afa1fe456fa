//! Compares `workqueue-worker` with GNU parallel and `xargs`, which run a command for each file, and
//! with Celery, whose workers are processes that keep running.
//!
//! In reading order: `server` starts the queue and has a client for it. The groups of measurements
//! are `commands` (a process for each file), `persistent` (one process for many items),
//! `takeover` (a queue on Redis gets a new owner) and `everyday` (reruns, `deps` and large files).

mod commands;
mod everyday;
mod persistent;
mod server;
mod takeover;

use crate::Image;

const CELERY_PACKAGE: &str = "celery[redis]==5.5.3";

pub(crate) const IMAGE: Image = Image {
    name: "workqueue-worker",
    peer: ("GNU parallel", "parallel"),
    programs: &[
        ("parallel", "--version"),
        ("xargs", "--version"),
        ("redis-server", "--version"),
        ("ninja", "--version"),
    ],
    packages: &[CELERY_PACKAGE],
    pinned: false,
    ordinary: "Time to run `cp` for each of 2,000 small files",
    method: "Each program runs two commands, or two persistent processes, at a time. The commands \
             do almost nothing, so the figures show the cost of the tool itself. workqueue-worker \
             syncs each result to the disk; GNU parallel and plain `xargs` do not. The lower bound \
             for that work is `xargs` with fsync, which runs `dd conv=fsync` in place of `cp`.",
    groups: &[
        ("commands", commands::run),
        ("persistent", persistent::run),
        ("takeover", takeover::run),
        ("everyday", everyday::run),
    ],
    soak: None,
};
