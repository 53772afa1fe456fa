//! Starts the proxy in the background (`-d`).
//!
//! The binary starts itself again as a child without a terminal, and waits until the child accepts connections. The
//! exit code reports whether it does. A fork would need unsafe code, and the child would not have the threads of its
//! parent.

use std::ffi::CString;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

use anyhow::Context;

use crate::config::args::Args;

/// Line that the child writes to its standard output when it accepts connections.
const READY_LINE: &str = "up";
/// Path of the running binary. This path also works after the file was replaced or deleted.
const CURRENT_EXE: &str = "/proc/self/exe";

/// Starts the child, and waits until it accepts connections or has exited.
pub(super) fn start(pid_file: Option<&Path>) -> anyhow::Result<ExitCode> {
    if let Some(directory) = pid_file.and_then(Path::parent) {
        let missing = !directory.as_os_str().is_empty() && !directory.is_dir();
        anyhow::ensure!(
            !missing,
            "cannot write the pid file: the directory {} does not exist",
            directory.display()
        );
    }
    let mut arguments = std::env::args_os();
    let mut child = Command::new(CURRENT_EXE)
        .arg0(arguments.next().unwrap_or_default())
        .args(arguments)
        .arg("--background")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .context("cannot start the background process from /proc/self/exe")?;

    let mut line = String::new();
    if let Some(stdout) = child.stdout.take() {
        BufReader::new(stdout).read_line(&mut line)?;
    }
    if line.trim() == READY_LINE {
        return Ok(ExitCode::SUCCESS);
    }
    let status = child.wait()?;
    anyhow::bail!(
        "the proxy did not start in the background ({status}); see its log, or start it without -d \
         to see the error"
    )
}

/// Writes the pid file. In a child that [`start`] has started, also leaves the session of the parent, and notifies the
/// parent that the proxy accepts connections.
pub(super) fn notify_parent(args: &Args) -> anyhow::Result<()> {
    if let Some(path) = &args.pid_file {
        std::fs::write(path, format!("{}\n", std::process::id()))
            .with_context(|| format!("cannot write the pid file {}", path.display()))?;
    }
    if !args.background {
        return Ok(());
    }
    take_name_of_command();
    rustix::process::setsid().context("cannot detach the background process from the terminal")?;
    let mut stdout = std::io::stdout();
    writeln!(stdout, "{READY_LINE}")?;
    stdout.flush()?;
    // Standard output is a pipe to the parent, which must not stay open while this process runs.
    let null = std::fs::OpenOptions::new().write(true).open("/dev/null")?;
    rustix::stdio::dup2_stdout(null)?;
    Ok(())
}

/// Names the process after its command, so that `pidof` and init scripts find it. The kernel has named it `exe`.
fn take_name_of_command() {
    let command = std::env::args_os().next().unwrap_or_default();
    let name = Path::new(&command).file_name().unwrap_or_default();
    if let Ok(name) = CString::new(name.as_bytes()) {
        // The proxy also works under the wrong name, if a seccomp filter refuses the call.
        let _ = rustix::thread::set_name(&name);
    }
}
