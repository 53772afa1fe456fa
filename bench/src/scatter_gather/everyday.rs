//! Measures the mergers with large responses, beside Python with orjson.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use testing::server::{Server, respond};
use testing::{Rng, free_port, http};

use super::ORJSON_PACKAGE;
use crate::everyday::{Operation, Pair};
use crate::{Bench, Program, Report, child, usage, write_file};

const SHARDS: usize = 8;

/// A merger, and the responses that it gets.
struct Merger {
    label: &'static str,
    name: &'static str,
    settings: &'static str,
    /// Creates a response with this many entries.
    response: fn(&mut Rng, usize) -> Value,
}

const MERGERS: [Merger; 5] = [
    Merger {
        label: "CPU time of `group` for SIZE rows",
        name: "group",
        settings: "at: /rows, key: /name, sum: /cents, min: /time, max: /score, by: /cents, n: 10",
        response: rows,
    },
    Merger {
        label: "CPU time of `topk` by a timestamp for SIZE rows",
        name: "topk",
        settings: "at: /rows, by: /time, n: 10",
        response: rows,
    },
    Merger {
        label: "CPU time of `sum` for responses with SIZE rows",
        name: "sum",
        settings: "at: /total",
        response: |rng, count| json!({"rows": rows(rng, count)["rows"], "total": count}),
    },
    Merger {
        label: "CPU time of `set-union` for SIZE names",
        name: "set-union",
        settings: "at: /names",
        response: |rng, count| json!({"names": Vec::from_iter((0..count).map(|_| name(rng.below(2 * count))))}),
    },
    Merger {
        label: "CPU time of `histogram` for SIZE counts",
        name: "histogram",
        settings: "at: /counts",
        response: |rng, count| {
            let counts = (0..count).map(|_| (name(rng.below(4 * count)), rng.below(1000).into()));
            json!({"counts": Map::from_iter(counts)})
        },
    },
];

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    report.note("The mergers get their entries from 8 shards. The time of scatter-gather includes the network, \
         and that of orjson does not.");
    for merger in &MERGERS {
        let operation = Operation {
            label: merger.label,
            small_size: 16_000,
            alternative: "Python with orjson",
            aim: 1.0,
        };
        operation.measure(bench, report, |program, dir, entries| {
            prepare(bench, merger, program, dir, entries)
        })?;
    }
    Ok(())
}

fn name(product: usize) -> String {
    format!("product {product}")
}

fn rows(rng: &mut Rng, count: usize) -> Value {
    let row = |_| {
        let product = rng.below(2 * count);
        let time = jiff::Timestamp::UNIX_EPOCH
            + Duration::from_millis(1_700_000_000_000 + rng.draw() % (1 << 36));
        json!({
            "id": product, "name": name(product), "country": format!("c{}", product % 200), "tags": ["a", "b"],
            "score": rng.below(1_000_000) as f64 / 64.0 + 0.01, "cents": rng.below(10_000_000), "time": format!("{time:.3}"),
        })
    };
    json!({"rows": Vec::from_iter((0..count).map(row))})
}

fn prepare(
    bench: &Bench,
    merger: &Merger,
    program: &Program,
    dir: &Path,
    entries: usize,
) -> Result<Pair<'static>> {
    let mut rng = Rng::new(1);
    let bodies = Vec::from_iter(
        (0..SHARDS).map(|_| (merger.response)(&mut rng, entries / SHARDS).to_string()),
    );
    for (shard, body) in bodies.iter().enumerate() {
        write_file(&dir.join(format!("{shard}.json")), body)?;
    }
    write_file(&dir.join("merge.py"), include_str!("merge.py"))?;
    let python = child::python_programs(ORJSON_PACKAGE)?.join("python");
    let mut script = child::command(
        &python,
        &format!("merge.py {}", merger.name),
        &bench.layout.tested,
        dir,
    );
    let mut merge_in_python = move || -> Result<(Duration, Value)> {
        let output = child::run(&mut script)?;
        let (seconds, result) = output
            .split_once('\n')
            .context("merge.py has printed no result")?;
        Ok((
            Duration::from_secs_f64(seconds.parse()?),
            serde_json::from_str(result)?,
        ))
    };
    let (_, expected) = merge_in_python()?;

    let leaves = Server::streaming(move |request, client| {
        let shard: usize = request.path[1..].parse().map_err(std::io::Error::other)?;
        respond(
            client,
            200,
            "Content-Type: application/json\r\n",
            &bodies[shard],
        )
    });
    let Merger { name, settings, .. } = merger;
    let leaf = format!("{{url: 'http://{}/{{shard}}'}}", leaves.address);
    let route = format!(
        "path: /, shards: {SHARDS}, timeout: 25s, leaf: {leaf}, merge: {{{name}: {{{settings}}}}}"
    );
    write_file(&dir.join("routes.yml"), format!("routes: [{{{route}}}]\n"))?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, free_port()));
    let arguments = format!(
        "--config routes.yml --listen {address} --probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0"
    );
    let mut root = child::start(&program.path, &arguments, &bench.layout.tested, dir);
    child::await_listening(&mut root, address.port())?;

    let mut merge = move || {
        let before = usage::cpu(root.pid())?;
        let response = http::get(address, "/")?;
        let cpu = usage::cpu(root.pid())?.saturating_sub(before);
        child::ensure_running(&mut root)?;
        ensure!(
            response.json() == expected,
            "the result differs from Python's: {:.300}",
            response.text()
        );
        Ok(cpu)
    };
    merge()?;
    Ok(Pair {
        ours: Box::new(merge),
        alternative: Box::new(move || Ok(merge_in_python()?.0)),
    })
}
