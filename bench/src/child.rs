//! Starts the programs that a benchmark needs. None of them outlives the run: each is killed when
//! its `Child` is dropped, and if the benchmark itself dies, the kernel kills them (`setpriv
//! --pdeathsig`).

use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use testing::Child;

use crate::machine::list;
use crate::until;

/// Time limit from starting a program to its first accepted connection.
const LISTENING_WITHIN: Duration = Duration::from_secs(60);
/// How many lines of a program's log an error message shows.
const LAST_LINES: usize = 4;

/// Starts `program` on `cores` in the given directory. `arguments` are separated by single spaces.
pub(crate) fn start(program: &Path, arguments: &str, cores: &[usize], dir: &Path) -> Child {
    Child::start(command(program, arguments, cores, dir))
}

/// Creates the command that [`start`] runs.
pub(crate) fn command(program: &Path, arguments: &str, cores: &[usize], dir: &Path) -> Command {
    let mut command = Command::new("setpriv");
    command.args(["--pdeathsig", "KILL", "taskset", "-c", &list(cores)]);
    command
        .arg(program)
        .args(arguments.split(' '))
        .current_dir(dir);
    command
}

/// Waits until a program accepts connections on a loopback port.
pub(crate) fn await_listening(child: &mut Child, port: u16) -> Result<()> {
    until(
        &format!("a program to accept connections on port {port}"),
        LISTENING_WITHIN,
        || {
            ensure_running(child)?;
            Ok(TcpStream::connect((Ipv4Addr::LOCALHOST, port))
                .ok()
                .map(drop))
        },
    )
    .with_context(|| {
        format!(
            "the log of the program for port {port} ends: {}",
            log_tail(child)
        )
    })
}

/// Fails if the program has exited, with the last lines of its log.
pub(crate) fn ensure_running(child: &mut Child) -> Result<()> {
    ensure!(
        child.is_running(),
        "process {} exited too early; its log ends: {}",
        child.pid(),
        log_tail(child)
    );
    Ok(())
}

/// Runs a command to completion, and returns its standard output. Fails if the command does.
pub(crate) fn run(command: &mut Command) -> Result<String> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("cannot start {command:?}"))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    ensure!(
        output.status.success(),
        "{command:?} failed with {}: {stdout}{}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(stdout.into_owned())
}

/// Runs a shell script in a directory, and returns its standard output.
pub(crate) fn run_script(dir: &Path, script: &str) -> Result<String> {
    run(Command::new("sh").args(["-c", script]).current_dir(dir))
}

/// Installs Python packages on first use. Returns the directory with `python` and their programs.
pub(crate) fn python_programs(packages: &str) -> Result<PathBuf> {
    testing::python::install(packages)
        .map_err(|reason| anyhow!("cannot install {packages} with pip: {reason}"))
}

/// The last lines of a program's log for an error message. After a panic they begin with the panic.
pub(crate) fn log_tail(child: &Child) -> String {
    let lines = child.log();
    let from = lines
        .iter()
        .rposition(|line| line.contains("panicked at"))
        .unwrap_or_else(|| lines.len().saturating_sub(LAST_LINES));
    lines[from..]
        .iter()
        .take(LAST_LINES)
        .cloned()
        .collect::<Vec<_>>()
        .join(" / ")
}
