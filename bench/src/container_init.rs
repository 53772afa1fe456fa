//! Compares `container-init` with tini: the time until the program runs, memory, and the speed of
//! the program's output.

use std::io::Read;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testing::{Child, Signal, free_port, http};

use crate::comparison::Case;
use crate::figures::measure_in_turn;
use crate::usage::{Memory, megabytes};
use crate::{Bench, Image, Program, Report, child, machine, write_file};

/// Starts of the program with each init.
const STARTS: usize = 500;
/// How many times memory and output are measured with each init.
const ROUNDS: usize = 5;
/// Size of the text that the program prints.
const OUTPUT_BYTES: usize = 512 * 1024 * 1024;
/// How many times `/readyz` and `/metrics` are requested before memory is read.
const PROBES: usize = 100;
const TINI: &str = "tini";

pub(crate) const IMAGE: Image = Image {
    name: "container-init",
    peer: (TINI, "tini"),
    programs: &[("tini", "--version")],
    packages: &[],
    pinned: false,
    ordinary: "Time from start to the program's first output",
    method: "The same program runs under each init, as an ordinary process. container-init also \
             serves health checks and metrics unless the case says `--interface off`; tini has \
             neither.",
    groups: &[("start", start), ("memory", memory), ("output", output)],
    soak: None,
};

/// How container-init runs. tini always runs in the same way.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Default,
    InterfaceOff,
    Tee,
    LogsDir,
}

impl Mode {
    /// Adds the mode to the label of a figure.
    fn label(self, figure: &str) -> String {
        match self {
            Self::Default => figure.to_owned(),
            Self::InterfaceOff => format!("{figure}, with `--interface off`"),
            Self::Tee => format!("{figure}, with `--logs tee`"),
            Self::LogsDir => format!("{figure}, with `--logs-dir`"),
        }
    }

    /// The command that runs `program` under an init. With the port 0, the kernel chooses one.
    fn command(self, init: &Program, probe_port: u16, program: &[&str]) -> Command {
        let mut command = Command::new(&init.path);
        if !init.is_image {
            command.arg("-s");
        } else if self == Self::InterfaceOff {
            command.arg("--interface=off");
        } else {
            command.arg(format!("--probe-addr=127.0.0.1:{probe_port}"));
            command.arg("--admin-addr=127.0.0.1:0");
            command.args((self == Self::Tee).then_some("--logs=tee"));
            command.args((self == Self::LogsDir).then_some("--logs-dir=logs"));
        }
        command.arg("--").args(program).stdin(Stdio::null());
        command
    }
}

fn start(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "For the start, each init runs `echo` {STARTS} times."
    ));
    for (mode, goal) in [(Mode::Default, Some(1.1)), (Mode::InterfaceOff, None)] {
        let rounds = bench.scaled(STARTS);
        let results = measure_in_turn(rounds, &mut bench.both(), |init, _, figures| {
            let output = read_output(mode.command(init, 0, &["/bin/echo"]), 1)?;
            figures.add("ms", output.first_after.as_secs_f64() * 1e3);
            Ok(())
        })?;

        let case = Case::cost(mode.label(IMAGE.ordinary), "ms");
        report.record(case.ratio_goal(TINI, goal), &results, "ms");
    }
    Ok(())
}

fn memory(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(format!(
        "While memory is read, the program sleeps. Before that, `/readyz` and `/metrics` are \
         requested {PROBES} times each."
    ));
    for mode in [Mode::Default, Mode::InterfaceOff] {
        let rounds = bench.scaled(ROUNDS);
        let results = measure_in_turn(rounds, &mut bench.both(), |init, _, figures| {
            let port = free_port();
            let mut process = Child::start(mode.command(init, port, &["/bin/sleep", "60"]));
            if init.is_image && mode == Mode::Default {
                child::await_listening(&mut process, port)?;
                for path in ["/readyz", "/metrics"].repeat(PROBES) {
                    http::get(([127, 0, 0, 1], port).into(), path)
                        .with_context(|| format!("GET {path} at port {port} failed"))?;
                }
            }

            machine::pause(Duration::from_secs(1));
            figures.add_memory("resident", Memory::of(process.pid())?);
            process.signal(Signal::SIGTERM);
            process.end();
            Ok(())
        })?;

        let resident = Case::cost(mode.label("Resident memory"), "MB");
        report.record(resident, &results, "resident");
    }
    Ok(())
}

fn output(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "For the output, `cat` prints 512 MiB of log lines into a pipe, as under a container \
         runtime. With `--logs tee` they pass through container-init, and with `--logs-dir` also into files; \
         tini never touches them.",
    );
    let line = "2026-01-01T00:00:00.000Z INFO request answered method=GET path=/index.html status=200 took_ms=3.5\n";
    let text = line.repeat(bench.scaled(OUTPUT_BYTES) / line.len());
    let file = bench.dir().join("lines.txt");
    write_file(&file, &text)?;
    child::run_script(bench.dir(), "sync lines.txt")?;
    let file = file.display().to_string();

    let rounds = bench.scaled(ROUNDS);
    let results = measure_in_turn(rounds, &mut bench.both(), |init, _, figures| {
        for (mode, name) in [(Mode::Tee, "rate"), (Mode::LogsDir, "rate with files")] {
            let mut command = mode.command(init, 0, &["/bin/cat", &file]);
            command.current_dir(bench.dir());
            let seconds = read_output(command, text.len())?.end_after.as_secs_f64();
            figures.add(name, megabytes(text.len() as u64) / seconds);
        }
        Ok(())
    })?;
    let case = Case::rate(Mode::Tee.label("Output of the program"), "MB/s");
    report.record(case.ratio_goal(TINI, 0.9), &results, "rate");
    let case = Case::rate(Mode::LogsDir.label("Output of the program"), "MB/s");
    report.record(case.ratio_goal(TINI, 0.45), &results, "rate with files");
    Ok(())
}

/// Times from the start of a command to the first byte and to the end of its output.
struct OutputTimes {
    first_after: Duration,
    end_after: Duration,
}

/// Runs a command, and checks that it succeeds and prints this many bytes.
fn read_output(mut command: Command, expected_bytes: usize) -> Result<OutputTimes> {
    command.stdout(Stdio::piped()).stderr(Stdio::null());
    let mut buffer = vec![0; 64 * 1024];

    let start = Instant::now();
    let mut process = command
        .spawn()
        .with_context(|| format!("cannot start {command:?}"))?;
    let mut pipe = process.stdout.take().expect("stdout is a pipe");
    let mut bytes = pipe.read(&mut buffer)?;
    let first_after = start.elapsed();
    while let length @ 1.. = pipe.read(&mut buffer)? {
        bytes += length;
    }
    let end_after = start.elapsed();

    let status = process.wait()?;
    ensure!(
        status.success() && bytes == expected_bytes,
        "{command:?} printed {bytes} of {expected_bytes} bytes and exited with {status}"
    );
    Ok(OutputTimes {
        first_after,
        end_after,
    })
}
