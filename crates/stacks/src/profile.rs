//! Records a CPU profile: reads the stacks of the running threads of a process many times a second.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant, SystemTime};

use crate::Error;
use crate::threads::{cpu_ns, name_and_state, read_file, thread_ids};
use crate::unwind::Process;

/// How often the list of threads and their CPU times are read.
const LIST_EVERY: Duration = Duration::from_millis(250);
/// Most different stacks of one thread. Further ones are counted without their callers, which bounds the memory.
const STACKS_MAX: usize = 5000;
/// The only function of a thread that has used CPU time, but never at the moment of a sample.
const NOT_SAMPLED: &str = "[unknown: the thread ran too briefly to be sampled]";

/// Where a process has spent its CPU time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// When the recording began.
    pub started: SystemTime,
    /// How long the recording took.
    pub duration: Duration,
    /// Time between two samples.
    pub period: Duration,
    /// All stacks that were seen.
    pub stacks: Vec<Stack>,
}

/// A stack of a thread, and the time that the thread has spent there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stack {
    /// Name of the thread.
    pub thread: String,
    /// Names of the functions, the innermost first.
    pub frames: Vec<String>,
    /// How often the stack was seen.
    pub samples: u64,
    /// The share of this stack in the CPU time that the kernel has counted for the thread, in nanoseconds.
    pub cpu_ns: u64,
}

/// The samples and the CPU time of one thread.
#[derive(Default)]
struct Recording {
    name: String,
    /// The file `stat` of the thread, while the thread exists.
    stat: Option<File>,
    cpu_ns_at_start: u64,
    cpu_ns_last: u64,
    samples: BTreeMap<Vec<u64>, u64>,
}

/// A process that is being recorded.
struct Recorded {
    pid: u32,
    process: Process,
    threads: BTreeMap<u32, Recording>,
}

/// Records one profile of other processes. `period` is the time between two samples. A process that ends before the
/// recording is left out.
///
/// # Errors
/// The system does not let this process read the memory of one of them, or stop its threads.
pub fn profile(pids: &[u32], duration: Duration, period: Duration) -> Result<Profile, Error> {
    let mut all = Vec::new();
    for pid in pids {
        match Recorded::open(*pid) {
            Ok(recorded) => all.push(recorded),
            Err(_) if has_ended(*pid) => {}
            Err(error) => return Err(error),
        }
    }

    let started = SystemTime::now();
    let start = Instant::now();
    let mut next_sample = start;
    let mut next_list = start + LIST_EVERY;
    while start.elapsed() < duration {
        all.iter_mut().for_each(Recorded::sample);
        if Instant::now() >= next_list {
            all.iter_mut().for_each(Recorded::list_threads);
            next_list = Instant::now() + LIST_EVERY;
        }

        // Samples that are overdue are skipped, so that the threads are not stopped several times in a row.
        while next_sample <= Instant::now() {
            next_sample += period;
        }
        let wake_up = next_sample.min(start + duration);
        std::thread::park_timeout(wake_up.saturating_duration_since(Instant::now()));
    }
    all.iter_mut().for_each(Recorded::list_threads);

    Ok(Profile {
        started,
        duration: start.elapsed(),
        period,
        stacks: all
            .iter()
            .flat_map(|it| stacks(&it.process, &it.threads))
            .collect(),
    })
}

fn has_ended(pid: u32) -> bool {
    let stat = read_file(pid, pid, "stat").unwrap_or_default();
    name_and_state(&stat).is_none_or(|(_, state)| matches!(state, 'Z' | 'X'))
}

impl Recorded {
    fn open(pid: u32) -> Result<Self, Error> {
        let mut process = Process::open(pid)?;
        // One thread is stopped now to see whether ptrace is allowed. An idle process would hide that error.
        process.trace_running(pid)?;
        let mut threads = BTreeMap::new();
        list_threads(pid, &mut threads)?;
        Ok(Self {
            pid,
            process,
            threads,
        })
    }

    fn sample(&mut self) {
        for (tid, recording) in &mut self.threads {
            // A thread that a debugger holds cannot be stopped, and is left out.
            if recording.is_running()
                && let Ok(Some(trace)) = self.process.trace_running(*tid)
            {
                recording.add(trace.addresses);
            }
        }
    }

    fn list_threads(&mut self) {
        // A process that has ended keeps what was recorded of it.
        let _ = list_threads(self.pid, &mut self.threads);
    }
}

/// Adds new threads to the recordings, and updates the CPU time of all.
fn list_threads(pid: u32, recordings: &mut BTreeMap<u32, Recording>) -> Result<(), Error> {
    let is_first = recordings.is_empty();
    for tid in thread_ids(pid)? {
        let Some(cpu_ns) = cpu_ns(pid, tid) else {
            continue;
        };
        let recording = recordings.entry(tid).or_insert_with(|| Recording {
            stat: File::open(format!("/proc/{pid}/task/{tid}/stat")).ok(),
            // All time of a thread that has started during the recording belongs to the profile.
            cpu_ns_at_start: if is_first { cpu_ns } else { 0 },
            ..Recording::default()
        });
        recording.cpu_ns_last = cpu_ns;
        recording.is_running();
    }
    Ok(())
}

/// Names the functions, and divides the CPU time of each thread among its samples.
fn stacks(process: &Process, recordings: &BTreeMap<u32, Recording>) -> Vec<Stack> {
    let addresses = recordings.values().flat_map(|it| it.samples.keys());
    let names = process.names(&addresses.flatten().copied().collect());

    // Different addresses in the same functions are one stack.
    let mut merged: BTreeMap<(&str, Vec<&str>), (u64, u64)> = BTreeMap::new();
    for recording in recordings.values() {
        let cpu_ns = recording
            .cpu_ns_last
            .saturating_sub(recording.cpu_ns_at_start);
        let all_samples: u64 = recording.samples.values().sum();
        if all_samples == 0 && cpu_ns > 0 {
            let key = (recording.name.as_str(), vec![NOT_SAMPLED]);
            merged.entry(key).or_default().1 += cpu_ns;
        }
        for (addresses, samples) in &recording.samples {
            let frames = addresses.iter().map(|it| names[it].as_str()).collect();
            let total = merged.entry((&recording.name, frames)).or_default();
            total.0 += samples;
            total.1 += cpu_ns * samples / all_samples;
        }
    }

    let stacks = merged.into_iter();
    let stacks = stacks.map(|((thread, frames), (samples, cpu_ns))| Stack {
        thread: thread.to_owned(),
        frames: frames.into_iter().map(str::to_owned).collect(),
        samples,
        cpu_ns,
    });
    stacks.collect()
}

impl Recording {
    /// Whether the thread runs or waits for a processor. Also updates the name, which a new thread sets late.
    fn is_running(&mut self) -> bool {
        let Some(stat) = &self.stat else {
            return false;
        };
        // The id, the name and the state are at the beginning.
        let mut bytes = [0; 128];
        let length = stat.read_at(&mut bytes, 0).unwrap_or(0);
        let text = String::from_utf8_lossy(&bytes[..length]);
        let Some((name, state)) = name_and_state(&text) else {
            self.stat = None;
            return false;
        };
        name.clone_into(&mut self.name);
        state == 'R'
    }

    fn add(&mut self, mut addresses: Vec<u64>) {
        if self.samples.len() >= STACKS_MAX && !self.samples.contains_key(&addresses) {
            addresses.truncate(1);
        }
        *self.samples.entry(addresses).or_default() += 1;
    }
}
