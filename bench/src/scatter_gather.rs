//! Compares `scatter-gather` with two other ways to ask many servers for one request: nginx, whose
//! njs module sends subrequests, and a program written with aiohttp.
//!
//! In reading order: `leaves` runs the servers that are asked, and `roots` starts the programs that
//! ask them. The groups of measurements are `fan` (added latency and CPU per call), `python`
//! (latency added to leaves in Python), `slow` (leaves that stall), `crowd` (many clients) and
//! `footprint` (memory and size).

mod crowd;
mod fan;
mod footprint;
mod leaves;
mod python;
mod roots;
mod slow;

use crate::Image;

pub(crate) const IMAGE: Image = Image {
    name: "scatter-gather",
    binary: "scatter-gather",
    peers: "nginx with njs, and aiohttp",
    peer: "nginx",
    programs: &[("nginx", "-v")],
    pinned: true,
    method: "leaves (the servers that a root calls) wait for a timer before they answer, so that \
             they use little CPU; figures are medians, with the spread in parentheses (highest \
             minus lowest, in % of the median)",
    groups: &[
        ("fan", fan::run),
        ("python", python::run),
        ("slow", slow::run),
        ("crowd", crowd::run),
        ("footprint", footprint::run),
    ],
    soak: None,
};
