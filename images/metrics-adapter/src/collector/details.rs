//! Queries a JVM for the values of its metrics that need calls of their own: thread states, deadlocks, native memory
//! and system properties. A call that fails leaves out its metrics, and the scrape goes on.

use std::collections::BTreeMap;
use std::time::Instant;

use jmx::session::{Parameter, Session, SessionError};
use jmx::{Number, Value};
use jmx_rules::{JvmDetails, NativeMemory, RuntimeProperties};
use nix::unistd::Pid;
use tracing::{debug, info};

const RUNTIME: &str = "java.lang:type=Runtime";
const THREADING: &str = "java.lang:type=Threading";
const DIAGNOSTIC_COMMAND: &str = "com.sun.management:type=DiagnosticCommand";

/// State of a thread whose id or state is invalid.
const UNKNOWN: &str = "UNKNOWN";
/// The constants of `Thread.State`, and [`UNKNOWN`].
const THREAD_STATES: [&str; 7] = [
    "NEW",
    "RUNNABLE",
    "BLOCKED",
    "WAITING",
    "TIMED_WAITING",
    "TERMINATED",
    UNKNOWN,
];

/// Maximum number of threads in one call, so that the reply stays small.
const THREADS_PER_CALL: usize = 500;

/// Remembers what does not change while one JVM runs.
#[derive(Debug, Default)]
pub(super) struct DetailsReader {
    properties: Option<RuntimeProperties>,
    /// The JMX user may not call operations.
    is_read_only: bool,
    /// The JVM was started without native memory tracking, which cannot be turned on later.
    lacks_native_memory: bool,
}

// === impl DetailsReader ===

impl DetailsReader {
    pub(super) fn read(&mut self, session: &mut Session, deadline: Instant) -> JvmDetails {
        if self.properties.is_none() {
            let values = session
                .attribute(RUNTIME, "SystemProperties", deadline)
                .inspect_err(log_failure)
                .unwrap_or_default();
            self.properties = values.first().map(RuntimeProperties::new);
        }

        let deadlocked = self.call(|| count(session, "findDeadlockedThreads", deadline));
        let on_monitors = self.call(|| count(session, "findMonitorDeadlockedThreads", deadline));
        let thread_states = self.call(|| thread_states(session, deadline));
        JvmDetails {
            properties: self.properties.clone().unwrap_or_default(),
            thread_states: thread_states.unwrap_or_default(),
            deadlocked,
            deadlocked_on_monitors: on_monitors,
            native_memory: self.native_memory(session, deadline),
            resident_bytes: None,
        }
    }

    fn native_memory(&mut self, session: &mut Session, deadline: Instant) -> Vec<NativeMemory> {
        if self.lacks_native_memory {
            return Vec::new();
        }
        let options = Parameter::Texts(&["summary", "scale=B"]);
        let result =
            self.call(|| session.invoke(DIAGNOSTIC_COMMAND, "vmNativeMemory", options, deadline));
        let Some([Value::Text(report)]) = result.as_deref() else {
            return Vec::new();
        };

        let pools: Vec<NativeMemory> = report.lines().filter_map(native_pool).collect();
        self.lacks_native_memory = pools.is_empty();
        pools
    }

    /// Calls an operation, unless the JVM has refused one before.
    fn call<T>(&mut self, operation: impl FnOnce() -> Result<T, SessionError>) -> Option<T> {
        if self.is_read_only {
            return None;
        }
        match operation() {
            Ok(result) => return Some(result),
            Err(SessionError::Remote { class, .. }) if class == "java.lang.SecurityException" => {
                self.is_read_only = true;
                info!(
                    "the JMX user may not call operations, so thread states, deadlocks and native \
                     memory are left out; they need the access `readwrite`"
                );
            }
            Err(error) => log_failure(&error),
        }
        None
    }
}

fn log_failure(error: &SessionError) {
    debug!(%error, "a call for JVM metrics failed; the next scrape tries again");
}

/// Counts the threads that an operation returns.
fn count(session: &mut Session, operation: &str, deadline: Instant) -> Result<usize, SessionError> {
    let threads = session.invoke(THREADING, operation, Parameter::None, deadline)?;
    Ok(threads.len())
}

/// Counts the threads in each state. Stack traces are not requested, so the JVM need not stop its threads.
fn thread_states(
    session: &mut Session,
    deadline: Instant,
) -> Result<BTreeMap<&'static str, usize>, SessionError> {
    let mut counts = BTreeMap::from(THREAD_STATES.map(|state| (state, 0)));
    let mut ids = Vec::new();
    for id in session.attribute(THREADING, "AllThreadIds", deadline)? {
        match id {
            Value::Number(Number::Integer(id)) if id > 0 => ids.push(id),
            // The JVM refuses the whole call if one id is not positive.
            _ => *counts.entry(UNKNOWN).or_default() += 1,
        }
    }

    for ids in ids.chunks(THREADS_PER_CALL) {
        for thread in session.invoke(THREADING, "getThreadInfo", Parameter::Longs(ids), deadline)? {
            // A thread that has ended in the meantime is null.
            if let Value::Composite { entries, .. } = thread {
                *counts.entry(state_of(&entries)).or_default() += 1;
            }
        }
    }
    Ok(counts)
}

fn state_of(thread: &[(String, Value)]) -> &'static str {
    let Some((_, Value::Text(state))) = thread.iter().find(|(key, _)| key == "threadState") else {
        return UNKNOWN;
    };
    THREAD_STATES
        .into_iter()
        .find(|known| known == state)
        .unwrap_or(UNKNOWN)
}

/// Parses a line such as `Total: reserved=9, committed=5` or `- Java Heap (reserved=9, committed=5)`. The lines with
/// the parts of a category begin with a parenthesis or a small letter, and give `None`.
fn native_pool(line: &str) -> Option<NativeMemory> {
    let (pool, numbers) = line.split_once("reserved=")?;
    let pool = pool
        .trim_start_matches(['-', ' '])
        .trim_end_matches([':', '(', ' ']);
    if !pool.starts_with(|first: char| first.is_ascii_uppercase()) {
        return None;
    }

    let (reserved, rest) = numbers.split_once(", committed=")?;
    let committed = rest.split([',', ')']).next()?;
    Some(NativeMemory {
        pool: pool.to_owned(),
        reserved_bytes: reserved.parse().ok()?,
        committed_bytes: committed.trim_end().parse().ok()?,
    })
}

/// Reads the resident memory of a process on this machine. JMX has no attribute for it.
pub(super) fn resident_bytes(pid: Pid) -> Option<u64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = line.split_whitespace().next()?.parse().ok()?;
    kibibytes.checked_mul(1024)
}
