//! The calls that the admin port of every image serves.

use std::sync::Arc;

use axum::routing::on;

use super::{admin, inspect, lifecycle, logs, page, state};
use crate::Scope::{Admin, Operate, Read};
use crate::core::Core;
use crate::{AdminCall, login};

type Call = AdminCall<Arc<Core>>;

/// Calls that may take longer than the usual time limit. Profiles and requests for replicas have their own limits; saves and restores have none.
pub(super) const SLOW_PATHS: [&str; 5] = [
    "/mgmt/v1/profile",
    "/debug/pprof/profile",
    "/mgmt/v1/state",
    "/mgmt/v1/state/snapshot",
    "/mgmt/v1/replicate",
];

pub(super) const CALLS: &[Call] = &[
    Call::get(
        "/mgmt/v1",
        Read,
        "List of all endpoints of this image",
        |method| on(method, admin::list),
    ),
    Call::get(
        "/mgmt/v1/ui/",
        Read,
        "The page for people. `/` leads here",
        |method| on(method, page::index),
    ),
    Call::get(
        "/mgmt/v1/status",
        Read,
        "State, health and log level of the process in one answer",
        |method| on(method, admin::status),
    ),
    Call::get(
        "/mgmt/v1/info",
        Read,
        "Name and version of the image, start time, process ID and addresses",
        |method| on(method, admin::info),
    ),
    Call::get(
        "/mgmt/v1/config",
        Read,
        "Every setting in use and where it was set. Secrets are hidden",
        |method| on(method, admin::config),
    ),
    Call::get(
        "/mgmt/v1/charts",
        Read,
        "The metrics that the page for people shows as charts",
        |method| on(method, page::charts),
    ),
    Call::get(
        "/mgmt/v1/log-level",
        Read,
        "The log level in use, and the configured one",
        |method| on(method, admin::level),
    ),
    Call::put(
        "/mgmt/v1/log-level",
        Operate,
        "Change the log level, for some time or until the next start: \
         `{\"filter\":\"debug\",\"for\":\"10m\"}`",
        |method| on(method, admin::set_level),
    ),
    Call::delete(
        "/mgmt/v1/log-level",
        Operate,
        "Return to the configured log level",
        |method| on(method, admin::reset_level),
    ),
    Call::get(
        "/mgmt/v1/logs",
        Read,
        "The last log lines, as one JSON object a line or as server-sent events. \
         `?tail=200&follow=1&filter=info` selects lines and waits for new ones",
        |method| on(method, logs::logs),
    ),
    Call::get(
        "/mgmt/v1/threads",
        Read,
        "Each thread with its name, state, CPU time and stack. `?format=text` is for people, and \
         `?stacks=0` leaves out the stacks",
        |method| on(method, inspect::threads),
    ),
    Call::get(
        "/debug/threads",
        Read,
        "Same as `/mgmt/v1/threads`",
        |method| on(method, inspect::threads),
    ),
    Call::get(
        "/mgmt/v1/profile",
        Read,
        "Record a CPU profile: `?seconds=10&hz=99&format=pprof`. The other formats are `flamegraph`, \
         `folded` and `json`",
        |method| on(method, inspect::profile),
    ),
    Call::get(
        "/debug/pprof/profile",
        Read,
        "Same as `/mgmt/v1/profile`, at the path that `go tool pprof` asks",
        |method| on(method, inspect::profile),
    ),
    Call::get(
        "/debug/pprof/",
        Read,
        "Status 501, with the path of the CPU profile",
        |method| on(method, inspect::other_profile),
    ),
    Call::get(
        "/debug/pprof/{kind}",
        Read,
        "Status 501 for the other profiles of Go, with advice on what to use instead",
        |method| on(method, inspect::other_profile),
    ),
    Call::get(
        "/mgmt/v1/locks",
        Read,
        "For each named lock: how often it was taken, and how long threads have waited for it",
        |method| on(method, inspect::locks),
    ),
    Call::get(
        "/mgmt/v1/network",
        Read,
        "Connections, bytes, messages, errors, round-trip times and retransmissions of each listener and \
         each upstream server",
        |method| on(method, admin::network_counters),
    ),
    Call::get(
        "/mgmt/v1/lifecycle",
        Read,
        "State of the process, how a shutdown would use its time, and requests under way",
        |method| on(method, lifecycle::show),
    ),
    Call::post(
        "/mgmt/v1/lifecycle/drain",
        Operate,
        "Report not ready and accept no new work. The process keeps running",
        |method| on(method, lifecycle::drain),
    ),
    Call::post(
        "/mgmt/v1/lifecycle/undrain",
        Operate,
        "Accept work again after a drain",
        |method| on(method, lifecycle::undrain),
    ),
    Call::post(
        "/mgmt/v1/lifecycle/pause",
        Operate,
        "Report not ready and start no new work for some time: `{\"for\":\"30s\"}`. Ports stay open",
        |method| on(method, lifecycle::pause),
    ),
    Call::post(
        "/mgmt/v1/lifecycle/resume",
        Operate,
        "End a pause early",
        |method| on(method, lifecycle::resume),
    ),
    Call::post(
        "/mgmt/v1/lifecycle/preempt",
        Operate,
        "Save the state, finish the work under way, and exit with code 0 before a deadline: \
         `{\"deadline\":\"20s\"}`",
        |method| on(method, lifecycle::preempt),
    ),
    Call::post(
        "/mgmt/v1/lifecycle/shutdown",
        Operate,
        "Finish the work under way, then exit with code 0. `{\"force\":true}` exits at once with \
         code 1",
        |method| on(method, lifecycle::shutdown),
    ),
    Call::get(
        "/mgmt/v1/state",
        Read,
        "Version of the state, and the time, size and checksum of the file in `--save-dir`",
        |method| on(method, state::show),
    ),
    Call::post(
        "/mgmt/v1/state",
        Operate,
        "Save the state in `--save-dir` now",
        |method| on(method, state::save),
    ),
    Call::get(
        "/mgmt/v1/state/snapshot",
        Admin,
        "Download the present state as a file. Refused by container-init, which must run a hook for that",
        |method| on(method, state::download_unchanged),
    ),
    Call::post(
        "/mgmt/v1/state/snapshot",
        Admin,
        "Download the present state as a file, even if a hook must run for that",
        |method| on(method, state::download),
    ),
    Call::put(
        "/mgmt/v1/state/snapshot",
        Admin,
        "Restore the state from the file in the body. The process must be paused or drained; `?pause=1` pauses it meanwhile",
        |method| on(method, state::restore),
    ),
    Call::post(
        "/mgmt/v1/replicate",
        Admin,
        "Ask the platform of `--replicate` for a number of replicas: `{\"replicas\":3}`. \
         `\"dry_run\":true` changes nothing",
        |method| on(method, lifecycle::replicate),
    ),
    Call::post(
        login::PATH,
        Read,
        "Check the token that a person has typed into the form, and give the browser a cookie",
        |method| on(method, login::log_in),
    ),
    Call::post(
        "/quitquitquit",
        Operate,
        "Same as `/mgmt/v1/lifecycle/shutdown`, without a header. Only this machine may ask",
        |method| on(method, lifecycle::quit),
    ),
];
