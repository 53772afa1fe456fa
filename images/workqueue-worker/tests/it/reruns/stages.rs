//! A pipeline file that stays valid and deterministic under random edits.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::LazyLock;

use testing::rng::Rng;

const NAMES: [&str; 6] = ["one", "two", "any", "both", "all", "more"];
/// Keys of all stages, each with two values. An empty value leaves the key out.
const STAGE_KEYS: [(&str, [&str; 2]); 7] = [
    ("lease", ["2s", "3s"]),
    (
        "retry",
        [
            "{base: 10ms, crashes: 20}",
            "{base: 20ms, crashes: 30, max: 9, cap: 1s}",
        ],
    ),
    ("key", ["", "name"]),
    ("concurrency", ["", "1"]),
    ("rate", ["", "1000"]),
    ("cpu", ["", "100m"]),
    ("memory", ["", "1MiB"]),
];
const COMMAND_KEYS: [(&str, [&str; 2]); 7] = [
    ("stdin", ["", "in"]),
    ("stdout", ["", "out"]),
    ("timeout", ["", "1h"]),
    ("grace", ["", "1s"]),
    ("logs", ["", "keep"]),
    ("env", ["", "{WORD: other}"]),
    ("exit_codes", ["", "{3: ok}"]),
];
/// The values of `kind`, each with the keys that only this kind has.
const KINDS: [&[&str]; 6] = [
    &[
        "run",
        "run",
        "run, mode: persistent",
        "run, mode: http, url: 'SERVER/1'",
        "run, mode: http, url: 'SERVER/2'",
    ],
    &[
        "join",
        "join, on_dead: fail",
        "join, fan: 2",
        "join, by: run",
    ],
    &[
        "reduce",
        "reduce, on_dead: skip",
        "reduce, fan: 2",
        "reduce, order: bytes",
    ],
    &["filter, when: 'name=*'", "filter, when: 'name!=b'"],
    &[
        "split, route: {'0': 'name=a*'}",
        "split, route: {'1': 'name=a9', '0': 'name=*'}",
    ],
    &[
        "shard, n: 1, by: name",
        "shard, n: 2, by: name",
        "shard, n: 3, by: meta.id",
    ],
];
const RUN: usize = 0;
const JOIN: usize = 1;
const REDUCE: usize = 2;
const FILTER: usize = 3;
/// The pipelines with which the tests begin: the name, kind and sources of each stage.
const STARTS: [&[(&str, usize, &[&str])]; 6] = [
    &[("one", RUN, &[])],
    &[
        ("one", RUN, &[]),
        ("two", RUN, &[]),
        ("all", REDUCE, &["two"]),
    ],
    &[
        ("one", RUN, &[]),
        ("two", RUN, &[]),
        ("both", JOIN, &["one", "two"]),
        ("all", REDUCE, &["both"]),
    ],
    &[("one", RUN, &[]), ("all", REDUCE, &["one"])],
    &[
        ("any", FILTER, &[]),
        ("one", RUN, &["any"]),
        ("two", RUN, &["any"]),
        ("both", JOIN, &["one", "two"]),
    ],
    &[("all", REDUCE, &[])],
];

/// A server for `mode: http`, which responds with the request line and the body.
static SERVER: LazyLock<SocketAddr> = LazyLock::new(|| {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let serve = move || {
        for stream in listener.incoming().flatten() {
            // The worker may have been killed.
            let _ = echo(&stream);
        }
    };
    std::thread::Builder::new().spawn(serve).unwrap();
    address
});

/// The stages, each after those that it needs.
#[derive(Clone)]
pub(super) struct Stages(Vec<Stage>);

#[derive(Clone, Default)]
struct Stage {
    name: &'static str,
    /// Position in [`KINDS`].
    kind: usize,
    needs: Vec<&'static str>,
    /// How often each key was edited.
    edits: BTreeMap<&'static str, usize>,
}

// === impl Stages ===

impl Stages {
    pub(super) fn new(seed: u64, rng: &mut Rng) -> Self {
        let stages = STARTS[seed as usize % STARTS.len()].iter();
        Self(
            stages
                .map(|&(name, kind, needs)| Stage {
                    name,
                    kind,
                    needs: needs.to_vec(),
                    edits: [("publish", rng.below(4))].into(),
                })
                .collect(),
        )
    }

    /// Adds, removes, renames, moves or rewires a stage, or changes its keys.
    pub(super) fn edit(&mut self, rng: &mut Rng) {
        let mut stages = self.0.clone();
        let at = rng.below(stages.len());
        let name = stages[at].name;
        let unused: Vec<_> = NAMES
            .into_iter()
            .filter(|name| stages.iter().all(|it| it.name != *name))
            .collect();
        let needs = stages[..at]
            .iter()
            .map(|it| it.name)
            .filter(|_| !rng.one_in(3))
            .collect();
        match rng.below(9) {
            0 if !unused.is_empty() => stages.insert(
                at + rng.below(2),
                Stage {
                    name: unused[0],
                    needs,
                    ..Stage::default()
                },
            ),
            1 if !unused.is_empty() => {
                stages[at].name = unused[0];
                stages
                    .iter_mut()
                    .flat_map(|it| &mut it.needs)
                    .filter(|it| **it == name)
                    .for_each(|it| *it = unused[0]);
            }
            2 => {
                stages.remove(at);
                for stage in &mut stages {
                    stage.needs.retain(|need| *need != name);
                }
            }
            3 => stages[at].needs = needs,
            4 if at > 0 && !stages[at].needs.contains(&stages[at - 1].name) => {
                stages.swap(at, at - 1)
            }
            5 | 6 => stages[at].kind = rng.below(KINDS.len() + 3) % KINDS.len(),
            7 => *stages[at].edits.entry("kind").or_default() += 1 + rng.below(4),
            _ => {
                let keys = STAGE_KEYS.iter().chain(&COMMAND_KEYS).map(|(key, _)| *key);
                for key in keys.chain(["run", "publish"]).filter(|_| rng.one_in(4)) {
                    *stages[at].edits.entry(key).or_default() += 1;
                }
            }
        }
        if stages.last().is_some_and(|last| last.kind < FILTER) {
            self.0 = stages;
        }
    }

    pub(super) fn may_drop_files(&self) -> bool {
        self.0.iter().any(|stage| stage.kind >= FILTER)
    }

    /// The content of the file. Each shell command begins with `prelude`, and the first stage prints `word`.
    pub(super) fn text(&self, prelude: &str, word: usize) -> String {
        let mut lines = vec!["stages:".to_owned()];
        for (at, stage) in self.0.iter().enumerate() {
            let mut keys = vec![format!("kind: {}", stage.kind_keys()), self.needs(stage)];
            keys.extend(stage.keys(&STAGE_KEYS));
            if stage.kind < FILTER {
                keys.extend(stage.command_keys(prelude, if at == 0 { word } else { 0 }));
                keys.push(stage.publish_keys(at + 1 == self.0.len()));
            }
            lines.push(format!("  {}: {{{}}}", stage.name, keys.join(", ")));
        }
        lines
            .join("\n")
            .replace("SERVER", &format!("http://{}", *SERVER))
    }

    fn needs(&self, stage: &Stage) -> String {
        let mut needs: Vec<_> = self
            .0
            .iter()
            .rev()
            .filter(|it| stage.needs.contains(&it.name))
            .map(|it| format!("{}{}", it.name, if it.kind > FILTER { ".0" } else { "" }))
            .collect();
        if ![JOIN, REDUCE].contains(&stage.kind) {
            // The files of two sources would have the same output.
            needs.truncate(1);
        }
        format!("needs: [{}]", needs.join(", "))
    }
}

// === impl Stage ===

impl Stage {
    fn value(&self, key: &str, values: &[&'static str]) -> &'static str {
        values[self.edits.get(key).unwrap_or(&0) % values.len()]
    }

    fn kind_keys(&self) -> &'static str {
        self.value("kind", KINDS[self.kind])
    }

    fn keys(&self, table: &[(&str, [&'static str; 2])]) -> Vec<String> {
        table
            .iter()
            .map(|(key, values)| (key, self.value(key, values)))
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| format!("{key}: {value}"))
            .collect()
    }

    fn command_keys(&self, prelude: &str, word: usize) -> Vec<String> {
        let kind = self.kind_keys();
        let streams = "stdin: in, stdout: out".to_owned();
        if kind.contains("http") {
            return vec![streams];
        }
        if kind.contains("persistent") {
            let script = r#"s/.*\("text":"\([^"\\]\|\\.\)*"\).*/{\1}/"#;
            return vec![streams, format!("run: [sed, -u, '{script}']")];
        }

        let heading = format!("echo {} {word} $WORD", self.value("run", &["old", "new"]));
        let script = match self.kind {
            RUN => format!("{heading}; cat {}", self.value("stdin", &["{in}", "-"])),
            // Intermediate steps come in any order.
            _ if kind.contains("fan") => "sort {in_dir}/*".to_owned(),
            _ => format!("{heading}; cat {{in_dir}}/*"),
        };
        let redirection = self.value("stdout", &["exec > {out};", ""]);
        let mut keys = self.keys(&COMMAND_KEYS);
        keys.push(format!(
            "run: [sh, -c, '{prelude}; {redirection} {script}']"
        ));
        keys
    }

    fn publish_keys(&self, is_last: bool) -> String {
        match self.value("publish", &["here", "there", "true", "false"]) {
            replace @ ("true" | "false") if !is_last => format!("replace: {replace}"),
            directory => format!("publish: out/{directory}/{}, replace: true", self.name),
        }
    }
}

fn echo(mut stream: &TcpStream) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head: Vec<String> = reader
        .by_ref()
        .lines()
        .map_while(Result::ok)
        .take_while(|line| !line.is_empty())
        .collect();
    let length = head
        .iter()
        .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = format!("{}\n", head.first().map_or("", String::as_str));
    reader.take(length.unwrap_or(0)).read_to_string(&mut body)?;
    write!(
        stream,
        "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}
