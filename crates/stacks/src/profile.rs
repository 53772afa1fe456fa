//! Records a CPU profile: reads the stacks of the running threads of a process many times a second.

use std::collections::BTreeMap;
use std::fs::File;
use std::time::{Duration, Instant, SystemTime};

use processes::Stat;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::threads::{Ticks, cpu_time, run_delay, stat, thread_ids, ticks};
use crate::unwind::Process;

/// How often the list of threads and their CPU times are read.
const LIST_EVERY: Duration = Duration::from_millis(250);
/// Time between two extra samples of a thread whose own code the regular samples miss.
const EXTRA_SAMPLE_PAUSE: Duration = Duration::from_micros(300);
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
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[serde(default)]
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
    cpu_time_at_start: Duration,
    cpu_time_last: Duration,
    ticks_at_start: Ticks,
    ticks_last: Ticks,
    /// The samples in which the thread ran its own code.
    in_own_code: Samples,
    /// The samples in which the thread was in a system call.
    in_calls: Samples,
    /// How many samples were left out, because the thread had only woken up and waited for a CPU.
    wake_ups: u64,
}

/// How often each stack was seen.
#[derive(Default)]
struct Samples(BTreeMap<Vec<u64>, u64>);

/// A process that is being recorded.
struct Recorded {
    pid: u32,
    process: Process,
    threads: BTreeMap<u32, Recording>,
}

/// Records one profile of other processes. `period` is the time between two samples. A process that exits before the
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
        for recorded in &mut all {
            recorded.sample_if(|_| true);
        }
        if Instant::now() >= next_list {
            all.iter_mut().for_each(Recorded::list_threads);
            next_list = Instant::now() + LIST_EVERY;
        }

        // Samples that are overdue are skipped, so that the threads are not stopped several times in a row.
        while next_sample <= Instant::now() {
            next_sample += period;
        }
        let wake_up = next_sample.min(start + duration);
        take_extra_samples(&mut all, wake_up);
        #[expect(clippy::disallowed_methods, reason = "paces the samples")]
        std::thread::sleep(wake_up.saturating_duration_since(Instant::now()));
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

/// Samples some threads more often, at the longest until `until`. On a busy machine, a thread that works in short
/// bursts is seldom caught at work.
fn take_extra_samples(all: &mut [Recorded], until: Instant) {
    let is_needed = |recorded: &Recorded| recorded.threads.values().any(Recording::lacks_samples);
    while all.iter().any(is_needed) && Instant::now() + EXTRA_SAMPLE_PAUSE < until {
        #[expect(clippy::disallowed_methods, reason = "paces the samples")]
        std::thread::sleep(EXTRA_SAMPLE_PAUSE);
        for recorded in all.iter_mut() {
            recorded.sample_if(Recording::lacks_samples);
        }
    }
}

fn has_ended(pid: u32) -> bool {
    stat(pid, pid).is_none_or(|stat| matches!(stat.state, 'Z' | 'X'))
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

    fn sample_if(&mut self, is_wanted: fn(&Recording) -> bool) {
        for (tid, recording) in &mut self.threads {
            if !is_wanted(recording) || !recording.is_running() {
                continue;
            }
            let previous_delay = run_delay(self.pid, *tid);
            // A thread that a debugger holds cannot be stopped, and is left out.
            let Ok(Some(trace)) = self.process.trace_running(*tid) else {
                continue;
            };

            let instruction = trace.addresses.first();
            if !instruction.is_some_and(|it| self.process.is_in_system_call(*it)) {
                recording.in_own_code.add(trace.addresses);
            } else if trace.is_waiting_call && run_delay(self.pid, *tid) > previous_delay {
                recording.wake_ups += 1;
            } else {
                recording.in_calls.add(trace.addresses);
            }
        }
    }

    fn list_threads(&mut self) {
        // A process that has exited keeps what was recorded of it.
        let _ = list_threads(self.pid, &mut self.threads);
    }
}

/// Adds new threads to the recordings, and updates the CPU time of all.
fn list_threads(pid: u32, recordings: &mut BTreeMap<u32, Recording>) -> Result<(), Error> {
    let is_first = recordings.is_empty();
    for tid in thread_ids(pid)? {
        let Some((cpu_time, ticks)) = cpu_time(pid, tid).zip(ticks(pid, tid)) else {
            continue;
        };
        let recording = recordings.entry(tid).or_insert_with(|| Recording {
            stat: File::open(format!("/proc/{pid}/task/{tid}/stat")).ok(),
            // All time of a thread that has started during the recording belongs to the profile.
            cpu_time_at_start: if is_first { cpu_time } else { Duration::ZERO },
            ticks_at_start: if is_first { ticks } else { Ticks::default() },
            ..Recording::default()
        });
        recording.cpu_time_last = cpu_time;
        recording.ticks_last = ticks;
        recording.is_running();
    }
    Ok(())
}

/// Names the functions, and divides the CPU time of each thread among its samples.
fn stacks(process: &Process, recordings: &BTreeMap<u32, Recording>) -> Vec<Stack> {
    let all_samples = recordings
        .values()
        .flat_map(|it| [&it.in_own_code, &it.in_calls]);
    let addresses = all_samples.flat_map(|samples| samples.0.keys());
    let names = process.names(&addresses.flatten().copied().collect());

    // Different addresses in the same functions are one stack.
    let mut merged: BTreeMap<(&str, Vec<&str>), (u64, u64)> = BTreeMap::new();
    for recording in recordings.values() {
        for (samples, cpu_ns) in recording.divide_cpu_time() {
            let all_samples = samples.count();
            if all_samples == 0 && cpu_ns > 0 {
                let key = (recording.name.as_str(), vec![NOT_SAMPLED]);
                merged.entry(key).or_default().1 += cpu_ns;
            }
            for (addresses, count) in &samples.0 {
                let frames = addresses.iter().map(|it| names[it].as_str()).collect();
                let total = merged.entry((&recording.name, frames)).or_default();
                total.0 += count;
                total.1 += cpu_ns * count / all_samples;
            }
        }
    }

    let stacks = merged
        .into_iter()
        .map(|((thread, frames), (samples, cpu_ns))| Stack {
            thread: thread.to_owned(),
            frames: frames.into_iter().map(str::to_owned).collect(),
            samples,
            cpu_ns,
        });
    stacks.collect()
}

impl Recording {
    /// Whether the thread runs or waits for a CPU. Also updates the name, which a new thread sets late.
    fn is_running(&mut self) -> bool {
        let Some(stat) = self.stat.as_ref().and_then(Stat::read_open) else {
            self.stat = None;
            return false;
        };
        self.name = stat.name;
        stat.state == 'R'
    }

    /// Whether the thread is mostly seen in system calls, and its own code less than once in two clock ticks of its
    /// time.
    fn lacks_samples(&self) -> bool {
        let own_samples = self.in_own_code.count();
        let user_ticks = self.ticks_used().user;
        own_samples < self.in_calls.count() + self.wake_ups && 2 * own_samples < user_ticks
    }

    /// The CPU time that the thread has used during the recording.
    fn ticks_used(&self) -> Ticks {
        let start = self.ticks_at_start;
        Ticks {
            user: self.ticks_last.user.saturating_sub(start.user),
            kernel: self.ticks_last.kernel.saturating_sub(start.kernel),
        }
    }

    /// Divides the CPU time between the thread's own code and its system calls, in nanoseconds.
    ///
    /// A thread that waits for a CPU in a call such as `read` may have slept or worked there. So the calls get at
    /// most the share that the kernel has counted as its own time.
    fn divide_cpu_time(&self) -> [(&Samples, u64); 2] {
        let cpu_time = self.cpu_time_last.saturating_sub(self.cpu_time_at_start);
        let cpu_ns = u64::try_from(cpu_time.as_nanos()).unwrap_or(u64::MAX);
        let call_samples = self.in_calls.count();
        let all_samples = call_samples + self.in_own_code.count();
        let by_samples = (cpu_ns * call_samples).checked_div(all_samples);

        let Ticks { user, kernel } = self.ticks_used();
        let by_ticks = (cpu_ns * kernel).checked_div(user + kernel);

        let calls_ns = by_samples.unwrap_or(0).min(by_ticks.unwrap_or(u64::MAX));
        [
            (&self.in_own_code, cpu_ns - calls_ns),
            (&self.in_calls, calls_ns),
        ]
    }
}

impl Samples {
    fn add(&mut self, mut addresses: Vec<u64>) {
        if self.0.len() >= STACKS_MAX && !self.0.contains_key(&addresses) {
            addresses.truncate(1);
        }
        *self.0.entry(addresses).or_default() += 1;
    }

    fn count(&self) -> u64 {
        self.0.values().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn system_calls_get_no_more_time_than_the_kernel_has_used() {
        for (own_samples, call_samples, user, kernel, expected) in [
            // The thread has mostly waited for a CPU after its sleep.
            (4, 96, 90, 10, [900, 100]),
            // Page faults are time of the kernel, but belong to the code that has caused them.
            (95, 5, 50, 50, [950, 50]),
            // The thread has used less than one clock tick.
            (1, 1, 0, 0, [500, 500]),
            (0, 0, 5, 5, [1000, 0]),
        ] {
            let recording = Recording {
                cpu_time_last: Duration::from_micros(1),
                ticks_last: Ticks { user, kernel },
                in_own_code: Samples([(vec![1], own_samples)].into()),
                in_calls: Samples([(vec![2], call_samples)].into()),
                ..Recording::default()
            };
            assert_eq!(recording.divide_cpu_time().map(|(_, ns)| ns), expected);
        }
    }
}
