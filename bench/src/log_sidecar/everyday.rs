//! Measures searches, `prune`, and saving with the options that read each line.

use std::fs::{self, File};
use std::io::{BufWriter, Write};
use std::net::SocketAddr;
use std::path::Path;
use std::rc::Rc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use jiff::Timestamp;
use testing::Rng;

use super::store::Store;
use crate::everyday::{Counted, Operation, Pair, Shell};
use crate::{Bench, Program, Report, http, machine, write_file};

const LATENCY: Duration = Duration::from_millis(20);
const PREFIX: &str = "logs/dt={date}";
const DRAIN: &str = "$IMAGE drain --grace 10m --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0";
const UNPACK: &str = "find store -name '*.zst' | sort | xargs zstdcat";

const SINCE: Operation = Operation {
    label: "Time of `cat --since --grep` for SIZE MB",
    small_size: 20,
    alternative: "`zstdcat` and `rg`",
    aim: 1.5,
};
const MULTILINE: Operation = Operation {
    label: "Time of `cat --multiline --grep` for SIZE MB",
    ..SINCE
};
const SORT: Operation = Operation {
    label: "Time of `cat --sort` for SIZE MB",
    alternative: "`zstdcat` and `sort`",
    ..SINCE
};
const DATED: Operation = Operation {
    label: "CPU time to save SIZE MB with `date-from: lines`",
    alternative: "plain saving",
    ..SINCE
};
const REDACTED: Operation = Operation {
    label: "CPU time to save SIZE MB with all presets of `redact`",
    aim: 3.0,
    ..DATED
};
const RECENT: Operation = Operation {
    label: "Time of `cat --since 1h` on S3, in an archive of SIZE days",
    small_size: 14,
    alternative: "an archive of one day",
    aim: 1.5,
};
const PRUNE: Operation = Operation {
    label: "Time to prune SIZE small logs on S3",
    small_size: 30,
    alternative: "a bulk deletion",
    aim: 3.0,
};

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note(
        "The everyday operations use a log of JSON lines from the last day, each with an address. \
         Their S3 store is simulated, and delays each response by 20 ms.",
    );
    let shell = |program: &Program, dir: &Path| Shell::new(program, dir, &bench.layout.tested);

    for (operation, flags, tool) in [
        (SINCE, "--since 2d --grep id=42", "rg id=42"),
        (MULTILINE, "--multiline --grep id=42", "rg id=42"),
        (SORT, "--sort", "LC_ALL=C sort -s -k1.1,1.33"),
    ] {
        operation.measure(bench, report, |program, dir, megabytes| {
            let shell = shell(program, dir);
            write_log(dir, "app", megabytes * 1_000_000)?;
            configure(dir, "plain", &local_store(dir))?;
            shell.run(&format!(
                "{DRAIN} --config plain.yml; {UNPACK} | {tool} > expected"
            ))?;
            Ok(Pair {
                ours: shell.timed(
                    "",
                    &format!("$IMAGE cat --config plain.yml {flags} > found"),
                    "cmp found expected",
                ),
                alternative: shell.timed("", &format!("{UNPACK} | {tool} > found"), ""),
            })
        })?;
    }

    for (operation, setting) in [
        (DATED, "date-from: lines"),
        (REDACTED, "redact: [token, email, address, card]"),
    ] {
        operation.measure(bench, report, |program, dir, megabytes| {
            // A drain also waits for a fixed time.
            let shell = shell(program, dir).counting(Counted::Cpu);
            write_log(dir, "app", megabytes * 1_000_000)?;
            configure(dir, "plain", &local_store(dir))?;
            configure(dir, "option", &format!("{}\n{setting}", local_store(dir)))?;
            let check = format!("test $({UNPACK} | wc -l) = $(wc -l < logs/app.log)");
            let save = |name: &str| {
                shell.timed(
                    "rm -rf state store",
                    &format!("{DRAIN} --config {name}.yml"),
                    &check,
                )
            };
            Ok(Pair {
                ours: save("option"),
                alternative: save("plain"),
            })
        })?;
    }

    RECENT.measure(bench, report, |program, dir, days| {
        recent_search(&shell(program, dir), dir, days)
    })?;
    PRUNE.measure(bench, report, |program, dir, logs| {
        prune(shell(program, dir), dir, logs)
    })
}

fn local_store(dir: &Path) -> String {
    format!("store: {{url: 'file://{}/store/{PREFIX}'}}", dir.display())
}

/// Starts a store, and writes the configuration `NAME.yml` for it.
fn s3_store(dir: &Path, name: &str) -> Result<Store> {
    let store = Store::with_delay(|| machine::pause(LATENCY));
    let endpoint = store.endpoint();
    configure(
        dir,
        name,
        &format!(
            "store: {{url: 's3://bucket/{PREFIX}', endpoint: '{endpoint}'}}\ncut: {{raw: 8KiB}}"
        ),
    )?;
    Ok(store)
}

fn configure(dir: &Path, name: &str, settings: &str) -> Result<()> {
    let home = dir.display();
    let text = format!(
        "logs: [{{stream: web, path: '{home}/logs/*.log'}}]\nstate: {home}/state\nlayout: lines\n{settings}\n"
    );
    write_file(&dir.join(name).with_extension("yml"), text)
}

fn write_log(dir: &Path, name: &str, bytes: usize) -> Result<()> {
    const LINE_BYTES: usize = 170;
    const SPAN: Duration = Duration::from_hours(20);

    fs::create_dir_all(dir.join("logs"))?;
    let mut file = BufWriter::new(File::create(dir.join(format!("logs/{name}.log")))?);
    let mut rng = Rng::new(1);
    let lines = u32::try_from(bytes / LINE_BYTES)?;
    let now = Timestamp::now();
    for remaining in (0..lines).rev() {
        let time = now - SPAN / lines * remaining;
        let [a, b, id, millis] = [256, 256, 100_000, 900].map(|limit| rng.below(limit));
        let user = if rng.one_in(20) {
            "ada@example.com"
        } else {
            "anonymous"
        };
        writeln!(
            file,
            r#"{{"time":"{time:.3}","level":"info","msg":"request completed","path":"/orders?id={id}","ms":{millis},"client":"10.1.{a}.{b}","user":"{user}","trace":"{:016x}"}}"#,
            rng.draw()
        )?;
    }
    Ok(file.flush()?)
}

fn recent_search(shell: &Shell, dir: &Path, days: usize) -> Result<Pair<'static>> {
    write_log(dir, "app", 500_000)?;
    let (young, old) = (s3_store(dir, "young")?, s3_store(dir, "old")?);
    shell.run(&format!("{DRAIN} --config young.yml"))?;
    let recent = young.bucket().objects.clone();
    let mut bucket = old.bucket();
    bucket.objects.clone_from(&recent);
    bucket.grow_old_by(PREFIX, 3..=i64::try_from(days)?);
    bucket.objects = recent;
    bucket.has_recent_uploads = true;
    young.bucket().has_recent_uploads = true;

    let search = |name: &str| {
        shell.timed(
            "",
            &format!("$IMAGE cat --config {name}.yml --since 1h > found"),
            "test -s found",
        )
    };
    Ok(Pair {
        ours: search("old"),
        alternative: search("young"),
    })
}

fn prune(shell: Shell, dir: &Path, logs: usize) -> Result<Pair<'static>> {
    let store = Rc::new(s3_store(dir, "s3")?);
    for log in 0..logs {
        write_log(dir, &format!("app{log}x"), 25_000)?;
    }
    shell.run(&format!("{DRAIN} --config s3.yml"))?;
    let archive = Rc::new(store.bucket().objects.clone());

    let (other_store, other_archive) = (Rc::clone(&store), Rc::clone(&archive));
    Ok(Pair {
        ours: Box::new(move || {
            store.bucket().objects.clone_from(&archive);
            let elapsed = shell.run("$IMAGE prune --config s3.yml --keep 0s")?;
            ensure!(
                store.bucket().objects.is_empty(),
                "`prune` has left objects"
            );
            Ok(elapsed)
        }),
        alternative: Box::new(move || {
            let address = other_store
                .endpoint()
                .trim_start_matches("http://")
                .parse()?;
            other_store.bucket().objects.clone_from(&other_archive);
            delete_in_bulk(address, &Vec::from_iter(other_archive.keys()))
        }),
    })
}

/// Sends the requests that any deletion by age needs: it lists the keys, reads the seals, and deletes in batches.
fn delete_in_bulk(store: SocketAddr, keys: &[&String]) -> Result<Duration> {
    const KEYS_PER_REQUEST: usize = 1000;
    const CONNECTIONS: usize = 16;

    let send = |method: &str, path: &str, body: &str| {
        http::Client::connect(store.port(), Duration::from_secs(10))?
            .call(&http::request(method, path, body))
    };
    let start = Instant::now();
    for _ in keys.chunks(KEYS_PER_REQUEST) {
        send("GET", "/bucket?list-type=2", "")?;
    }
    let seals = Vec::from_iter(keys.iter().filter(|key| key.contains("seal")));
    for some in seals.chunks(CONNECTIONS) {
        thread::scope(|scope| {
            for seal in some {
                scope.spawn(move || send("GET", &format!("/bucket/{seal}"), ""));
            }
        });
    }
    for some in keys.chunks(KEYS_PER_REQUEST) {
        let body: String = some.iter().map(|key| format!("<Key>{key}</Key>")).collect();
        send("POST", "/bucket?delete", &body)?;
    }
    Ok(start.elapsed())
}
