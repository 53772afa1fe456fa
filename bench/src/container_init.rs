//! Compares `container-init` with tini: the time until the program runs, memory, and the speed of the output.

use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testing::{Child, free_port};

use crate::figures::measure_in_turn;
use crate::report::{Report, Section, megabytes};
use crate::{Bench, Image, child, machine, usage};

/// Starts of the program with each init.
const STARTS: usize = 500;
/// How many times the output is measured with each init.
const OUTPUT_ROUNDS: usize = 5;
/// Size of the text that the program prints.
const OUTPUT_BYTES: usize = 512 * 1024 * 1024;
/// Lets the interface take free ports.
const FREE_PORTS: &str = "--probe-addr=127.0.0.1:0 --admin-addr=127.0.0.1:0";

pub(crate) const IMAGE: Image = Image {
    name: "container-init",
    binary: "container-init",
    peers: "tini",
    peer: "tini",
    programs: &[("tini", "--version")],
    pinned: false,
    method: "the same program runs under each init in turn, as an ordinary process; figures are medians, with the \
             spread in parentheses (highest minus lowest, in % of the median)",
    groups: &[("start", start), ("memory", memory), ("output", output)],
    soak: None,
};

/// A way to start a program.
struct Init {
    label: &'static str,
    /// The words before those of the program.
    words: Vec<String>,
}

impl Init {
    fn new(label: &'static str, binary: &Path, flags: &str) -> Self {
        let binary = binary.display().to_string();
        let flags = flags.split_whitespace().chain(["--"]).map(str::to_owned);
        Self {
            label,
            words: [binary].into_iter().chain(flags).collect(),
        }
    }

    fn command(&self, program: &[&str]) -> Command {
        let mut words = self
            .words
            .iter()
            .map(String::as_str)
            .chain(program.iter().copied());
        let mut command = Command::new(words.next().unwrap_or_default());
        command.args(words).stdin(Stdio::null());
        command
    }
}

/// tini, container-init without and with its interface, and no init at all.
fn inits(bench: &Bench) -> Vec<Init> {
    let [ours, tini] = &bench.programs;
    vec![
        Init::new(
            "tini",
            &tini.path,
            if tini.is_image {
                "--interface=off"
            } else {
                "-s"
            },
        ),
        Init::new(
            "container-init --interface off",
            &ours.path,
            "--interface=off",
        ),
        Init::new("container-init", &ours.path, FREE_PORTS),
        Init {
            label: "no init",
            words: Vec::new(),
        },
    ]
}

fn start(bench: &Bench, report: &mut Report) -> Result<()> {
    let mut inits = inits(bench);
    let all = measure_in_turn(bench.scaled(STARTS), &mut inits, |init, _, figures| {
        let mut command = init.command(&["/bin/echo"]);
        command.stdout(Stdio::piped()).stderr(Stdio::null());
        let start = Instant::now();
        let mut process = command.spawn()?;
        process
            .stdout
            .take()
            .context("a pipe")?
            .read_exact(&mut [0])?;
        figures.add("first", start.elapsed().as_secs_f64() * 1e3);
        ensure!(process.wait()?.success(), "{} failed", init.label);
        figures.add("end", start.elapsed().as_secs_f64() * 1e3);
        Ok(())
    })?;

    let mut section = Section::new(
        "Start",
        &["init", "until the first output, ms", "until the end, ms"],
    );
    section.note(format!(
        "The program is `echo`, which is started {STARTS} times with each init."
    ));
    for (init, figures) in inits.iter().zip(&all) {
        let median = |name| format!("{:.2}", figures.median(name));
        section.row([init.label.to_owned(), median("first"), median("end")]);
    }
    for index in [1, 2] {
        let delay = all[index].median("first") - all[0].median("first");
        report.at_most(
            &format!("Start later than with tini: {}", inits[index].label),
            1.0,
            delay,
            " ms",
        );
    }
    report.add(section);
    Ok(())
}

fn memory(bench: &Bench, report: &mut Report) -> Result<()> {
    let port = free_port();
    let mut inits = inits(bench);
    inits[2] = Init::new(
        "container-init",
        &bench.programs[0].path,
        &format!("--probe-addr=127.0.0.1:{port} --admin-addr=127.0.0.1:0"),
    );

    let mut section = Section::new(
        "Memory",
        &["init", "anonymous, MB", "resident with mapped files, MB"],
    );
    section.note("The program sleeps. With the interface, `/readyz` and `/metrics` were asked 100 times each before.");
    for (init, limit) in inits.iter().zip([None, Some(0.3), Some(1.5)]) {
        let mut process = Child::start(init.command(&["/bin/sleep", "30"]));
        if limit == Some(1.5) {
            child::await_listening(&mut process, port)?;
            for path in ["/readyz", "/metrics"].repeat(100) {
                testing::http::get(([127, 0, 0, 1], port).into(), path)?;
            }
        }
        machine::pause(Duration::from_secs(1));
        let anonymous = megabytes(usage::anonymous(process.pid())?);
        let resident = megabytes(usage::resident(process.pid())?);
        process.signal(testing::Signal::SIGTERM);
        process.end();

        section.row([
            init.label.to_owned(),
            format!("{anonymous:.2}"),
            format!("{resident:.2}"),
        ]);
        if let Some(limit) = limit {
            report.at_most(
                &format!("Anonymous memory: {}", init.label),
                limit,
                anonymous,
                " MB",
            );
        }
    }
    report.add(section);
    Ok(())
}

fn output(bench: &Bench, report: &mut Report) -> Result<()> {
    let line = "2026-01-01T00:00:00.000Z INFO request answered method=GET path=/index.html status=200 took_ms=3.5\n";
    let text = line.repeat(bench.scaled(OUTPUT_BYTES) / line.len());
    let file = bench.folder().join("lines.txt");
    std::fs::write(&file, &text)?;
    File::open(&file)?.sync_all()?;
    let file = file.display().to_string();

    let mut inits = inits(bench);
    inits.push(Init::new(
        "container-init --logs tee",
        &bench.programs[0].path,
        &format!("{FREE_PORTS} --logs=tee"),
    ));
    let all = measure_in_turn(
        bench.scaled(OUTPUT_ROUNDS),
        &mut inits,
        |init, _, figures| {
            let mut command = init.command(&["/bin/cat", &file]);
            let start = Instant::now();
            let mut process = command
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn()?;
            let mut pipe = process.stdout.take().context("a pipe")?;
            let mut buffer = vec![0; 64 * 1024];
            let mut received = 0;
            while let length @ 1.. = pipe.read(&mut buffer)? {
                received += length;
            }
            figures.add(
                "rate",
                megabytes(received as u64) / start.elapsed().as_secs_f64(),
            );
            ensure!(
                process.wait()?.success() && received == text.len(),
                "{} lost output",
                init.label
            );
            Ok(())
        },
    )?;

    let mut section = Section::new("Output", &["init", "MB/s"]);
    section.note("`cat` prints 512 MiB of log lines into a pipe, as a container engine has one. Without `--logs tee`, no init touches them.");
    for (init, figures) in inits.iter().zip(&all) {
        section.row([init.label.to_owned(), figures.summary("rate", 0)]);
    }
    report.at_least(
        "Output through --logs tee",
        200.0,
        all[4].median("rate"),
        " MB/s",
    );
    report.add(section);
    Ok(())
}
