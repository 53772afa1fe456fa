//! Lists the threads of a process, with their statistics from `/proc`.

use std::fs;
use std::time::Duration;

use processes::Stat;
use serde::{Deserialize, Serialize};

use crate::Error;

/// A thread at one moment.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Thread {
    /// Id of the process.
    pub pid: u32,
    /// Id of the thread.
    pub tid: u32,
    /// Name of the thread. The kernel keeps at most 15 bytes of it.
    pub name: String,
    /// `running`, `sleeping`, `uninterruptible`, `stopped` or `ended`.
    pub state: String,
    /// The function of the kernel in which the thread waits, if the kernel reports it.
    pub wchan: Option<String>,
    /// The event that the thread waits for, in plain words; `None` if it runs or the reason is unknown.
    pub waits_for: Option<String>,
    /// CPU time that the thread has used since its start, in milliseconds.
    pub cpu_ms: u64,
    /// How often the thread has begun to wait.
    pub voluntary_switches: u64,
    /// How often the kernel has interrupted the thread to run another one.
    pub involuntary_switches: u64,
}

/// Parts of the names of kernel functions, and what a thread waits for in them. The first match counts.
const WAITS: [(&str, &str); 14] = [
    ("futex", "a lock or another thread"),
    ("ep_poll", "events on sockets or files (epoll)"),
    ("epoll", "events on sockets or files (epoll)"),
    ("poll", "events on sockets or files (poll or select)"),
    ("select", "events on sockets or files (poll or select)"),
    ("nanosleep", "a timer"),
    ("pipe_read", "data from a pipe"),
    ("pipe_write", "room in a pipe that is full"),
    ("wait_for_partner", "the other end of a named pipe"),
    ("accept", "a new connection"),
    ("do_wait", "the end of a child process"),
    ("sig", "a signal"),
    ("pause", "a signal"),
    ("wait_woken", "data from a socket or a terminal"),
];

/// All threads of a process, ordered by their ids.
///
/// # Errors
/// The process has exited, or `/proc` is not mounted.
pub fn threads(pid: u32) -> Result<Vec<Thread>, Error> {
    let ids = thread_ids(pid)?;
    // A thread that has exited in the meantime is left out.
    Ok(ids.into_iter().filter_map(|tid| read(pid, tid)).collect())
}

pub(crate) fn thread_ids(pid: u32) -> Result<Vec<u32>, Error> {
    let dir = format!("/proc/{pid}/task");
    let mut ids: Vec<u32> = fs::read_dir(&dir)
        .map_err(Error::proc(dir))?
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .collect();
    ids.sort_unstable();
    Ok(ids)
}

fn read(pid: u32, tid: u32) -> Option<Thread> {
    let Stat { name, state, .. } = stat(pid, tid)?;
    let status = read_file(pid, tid, "status").unwrap_or_default();
    let count = |key: &str| {
        let value = status.lines().find_map(|line| line.strip_prefix(key));
        value.and_then(|value| value.trim().parse().ok())
    };

    // The kernel writes 0 if the thread runs, or if this user may not know the function.
    let wchan = read_file(pid, tid, "wchan").filter(|name| !name.is_empty() && name != "0");
    Some(Thread {
        pid,
        tid,
        name,
        state: state_in_words(state).to_owned(),
        waits_for: waits_for(state, wchan.as_deref()).map(str::to_owned),
        wchan,
        cpu_ms: cpu_time(pid, tid)?.as_millis().try_into().ok()?,
        voluntary_switches: count("voluntary_ctxt_switches:").unwrap_or(0),
        involuntary_switches: count("nonvoluntary_ctxt_switches:").unwrap_or(0),
    })
}

/// Reads a file of a thread. The name of a thread may have bytes that are not UTF-8.
pub(crate) fn read_file(pid: u32, tid: u32, name: &str) -> Option<String> {
    let bytes = fs::read(format!("/proc/{pid}/task/{tid}/{name}")).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Reads the file `stat` of a thread.
pub(crate) fn stat(pid: u32, tid: u32) -> Option<Stat> {
    Stat::read(format!("/proc/{pid}/task/{tid}/stat"))
}

/// CPU time of a thread since its start.
pub(crate) fn cpu_time(pid: u32, tid: u32) -> Option<Duration> {
    let schedstat = read_file(pid, tid, "schedstat").unwrap_or_default();
    let exact = schedstat.split(' ').next().and_then(|it| it.parse().ok());
    if let Some(nanoseconds @ 1..) = exact {
        return Some(Duration::from_nanos(nanoseconds));
    }

    // Kernels without scheduler statistics only count clock ticks.
    let Ticks { user, kernel } = ticks(pid, tid)?;
    let tick_ns = 1_000_000_000 / rustix::param::clock_ticks_per_second().max(1);
    Some(Duration::from_nanos((user + kernel) * tick_ns))
}

/// How long a thread has waited for a CPU since its start. A wait counts when it has ended.
pub(crate) fn run_delay(pid: u32, tid: u32) -> Option<Duration> {
    read_file(pid, tid, "schedstat")?
        .split(' ')
        .nth(1)?
        .parse()
        .ok()
        .map(Duration::from_nanos)
}

/// CPU time of a thread in clock ticks, by where the thread has spent it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Ticks {
    pub(crate) user: u64,
    pub(crate) kernel: u64,
}

/// Reads the CPU time of a thread.
pub(crate) fn ticks(pid: u32, tid: u32) -> Option<Ticks> {
    let stat = stat(pid, tid)?;
    Some(Ticks {
        user: stat.user_ticks,
        kernel: stat.kernel_ticks,
    })
}

fn state_in_words(state: char) -> &'static str {
    match state {
        'R' => "running",
        'D' => "uninterruptible",
        'T' | 't' => "stopped",
        'Z' | 'X' => "ended",
        _ => "sleeping",
    }
}

fn waits_for(state: char, wchan: Option<&str>) -> Option<&'static str> {
    match state {
        'D' => Some("a disk or the kernel"),
        'Z' => Some("its parent to collect its exit code"),
        'T' => Some("the signal SIGCONT"),
        't' => Some("a debugger"),
        'S' => {
            let wchan = wchan?;
            WAITS
                .iter()
                .find(|(part, _)| wchan.contains(part))
                .map(|(_, words)| *words)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_does_not_exist_is_named() {
        let error = threads(u32::MAX).unwrap_err().to_string();
        assert!(error.starts_with("reading /proc/4294967295/task failed"));
    }
}
