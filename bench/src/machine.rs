//! Describes the machine of a run, and assigns its cores to programs.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Which cores run which programs. The program under test has a core of its own: nothing else slows
/// it down, and its CPU time can be compared with the elapsed time. Servers and load generator
/// share the other cores.
#[derive(Clone)]
pub(crate) struct Layout {
    /// Cores of the program under test.
    pub(crate) tested: Vec<usize>,
    /// Cores of the load generator and of the servers behind the program under test.
    pub(crate) rest: Vec<usize>,
    /// All cores.
    pub(crate) all: Vec<usize>,
}

// === impl Layout ===

impl Layout {
    /// Gives the first core to the program under test. Fails on a machine with a single core.
    pub(crate) fn new() -> Result<Self> {
        let allowed =
            sched_getaffinity(None).context("cannot read on which cores this process may run")?;
        let all: Vec<usize> = (0..CpuSet::MAX_CPU)
            .filter(|core| allowed.is_set(*core))
            .collect();
        match all.split_first() {
            Some((first, rest)) if !rest.is_empty() => Ok(Self {
                tested: vec![*first],
                rest: rest.to_vec(),
                all: all.clone(),
            }),
            _ => bail!(
                "this process may use only core {}; the benchmarks need one core for the program \
                 under test and one for the load",
                list(&all)
            ),
        }
    }
}

/// Formats cores as `taskset -c` expects them.
pub(crate) fn list(cores: &[usize]) -> String {
    let names: Vec<String> = cores.iter().map(usize::to_string).collect();
    names.join(",")
}

/// Binds this thread, and all threads that it starts later, to these cores.
pub(crate) fn stay_on(cores: &[usize]) -> Result<()> {
    let mut set = CpuSet::new();
    for core in cores {
        set.set(*core);
    }
    sched_setaffinity(None, &set)
        .with_context(|| format!("cannot bind the load generator to core {}", list(cores)))
}

/// Raises the limit of open files for this process and its children, to `wanted` or as far as
/// permitted. Returns the limit in force.
pub(crate) fn raise_open_files(wanted: u64) -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let now = limit.current.unwrap_or(u64::MAX);
    let hard = limit.maximum.unwrap_or(u64::MAX);
    // Only root may raise the hard limit. All others get the second attempt, up to that limit.
    for (current, maximum) in [(wanted, wanted.max(hard)), (wanted.min(hard), hard)] {
        let raised = Rlimit {
            current: Some(current),
            maximum: Some(maximum),
        };
        if now < current && setrlimit(Resource::Nofile, raised).is_ok() {
            return current;
        }
    }
    now
}

/// Sleeps, where a measurement needs time to pass: for memory to settle, or for a stalled server.
#[expect(
    clippy::disallowed_methods,
    reason = "there is no condition to wait for"
)]
pub(crate) fn pause(duration: Duration) {
    std::thread::sleep(duration);
}

/// Describes CPU, memory and kernel, for the head of the pages.
pub(crate) fn describe() -> String {
    let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
    let cpuinfo = read("/proc/cpuinfo");
    let field = |name: &str| {
        let line = cpuinfo.lines().find(|line| line.starts_with(name));
        line.and_then(|line| line.split_once(": "))
            .map_or("unknown", |(_, value)| value)
    };

    let cores = cpuinfo
        .lines()
        .filter(|line| line.starts_with("processor"))
        .count();
    let virtual_machine = cpuinfo.contains(" hypervisor ");
    let kernel = read("/proc/sys/kernel/osrelease");
    let memory = read("/proc/meminfo");
    let kilobytes = memory
        .split_whitespace()
        .nth(1)
        .and_then(|value| value.parse::<u64>().ok());
    format!(
        "{} (family {}, model {}), {cores} {}cores, {} GiB of memory, Linux {}",
        field("model name"),
        field("cpu family"),
        field("model\t"),
        if virtual_machine { "virtual " } else { "" },
        kilobytes.unwrap_or(0).div_ceil(1 << 20),
        kernel.trim().split('-').next().unwrap_or_default()
    )
}

/// Finds a program in the directories that Debian uses. `PATH` is not enough: `nutcracker` is in
/// `/usr/sbin`, which only root has in its `PATH`.
pub(crate) fn find(program: &str) -> Result<PathBuf> {
    let dirs = [
        "/usr/local/bin",
        "/usr/bin",
        "/bin",
        "/usr/local/sbin",
        "/usr/sbin",
        "/sbin",
    ];
    dirs.iter()
        .map(|dir| Path::new(dir).join(program))
        .find(|path| path.is_file())
        .with_context(|| {
            format!(
                "{program} is not installed; as root on Debian, `cargo xtask bench` installs it"
            )
        })
}
