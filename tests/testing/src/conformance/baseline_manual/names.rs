//! Finds the flags, variables, keys, routes and metrics of the baseline's manual that an image lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::baseline::Manual;
use crate::{child, needs, readme};

const COMMON_REFERENCE: &str = "docs/operate/reference.md";
/// The names on an image's pages that look like its own, but belong to other programs or to the Compose files.
const FOREIGN: [(&str, &str); 6] = [
    (
        "ambassador-proxy",
        "--cluster-announce-ip --ulimit AMBASSADOR_PROXY_IMAGE",
    ),
    (
        "container-init",
        "--graceful-timeout --password --pids-limit --timeout",
    ),
    ("leader-elector", "--quota-backend-bytes"),
    (
        "log-sidecar",
        "--interface --logs-dir LOG_SIDECAR_IMAGE LOG_SIDECAR_VERSION",
    ),
    (
        "metrics-adapter",
        "--enable-feature --preload --scrape- METRICS_ADAPTER_IMAGE",
    ),
    ("workqueue-worker", "--entrypoint --scale"),
];

/// The pages of `--help`, by the words of their subcommands.
struct Help(BTreeMap<String, String>);

/// Describes each name that the image lacks. Texts are searched in `debug_build`, because the optimiser can turn a
/// short text into operands of instructions.
pub(super) fn missing(
    manual: &Manual,
    image: &str,
    program: &Path,
    debug_build: &Path,
) -> Vec<String> {
    let reference = format!("docs/{image}/reference.md");
    // Other tests compare today's generated tables with the code.
    let today = table_names(&(readme::read(&reference) + &readme::read(COMMON_REFERENCE)));
    let tables = table_names(&(manual.read(&reference) + &manual.read(COMMON_REFERENCE)));
    let mut missing: BTreeSet<String> = tables.difference(&today).cloned().collect();

    let help = Help::of(program);
    let prefix = format!("{}_", image.replace('-', "_").to_uppercase());
    for flag in tables.iter().filter(|name| name.starts_with("--")) {
        let variable = format!("{prefix}{}", flag[2..].replace('-', "_").to_uppercase());
        missing.extend(
            [flag.clone(), variable]
                .into_iter()
                .filter(|it| !help.has("", it)),
        );
    }

    let mut in_binary = BTreeSet::new();
    for (page, text) in manual.pages() {
        let is_variable = |word: &&str| {
            word.starts_with(&prefix) || image == "workqueue-worker" && word.starts_with("WQ_")
        };
        let variables = words(&text).filter(is_variable);
        in_binary.extend(variables.filter(|it| !help.has("", it)).map(str::to_owned));
        let is_own = page.split('/').any(|dir| dir == image);
        for span in code_spans(&text) {
            missing.extend(help.missing_flags(span, image, is_own));
        }
        if is_own {
            in_binary.extend(routes(&text, image));
        }
    }
    missing.extend(
        in_binary
            .into_iter()
            .filter(|text| !contains(debug_build, text)),
    );

    let foreign = FOREIGN.iter().filter(|(of, _)| *of == image);
    for name in foreign.flat_map(|(_, names)| names.split(' ')) {
        missing.remove(name);
    }
    missing
        .iter()
        .map(|name| format!("missing: {name}"))
        .collect()
}

/// The flags, keys, routes, metrics and labels in the generated tables of a page.
fn table_names(page: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for block in page.split("<!-- generated:").skip(1) {
        let (table, _) = block.split_once("<!-- /generated:").unwrap();
        let (marker, rows) = table.split_once(" -->").unwrap();
        for row in rows.lines().filter(|row| row.contains('`')) {
            let cells: Vec<&str> = row.split(" | ").collect();
            let Some(first) = code_spans(cells[0]).next() else {
                // A route follows its method.
                let path = cells.get(1).and_then(|cell| code_spans(cell).next());
                let path = path.filter(|path| path.starts_with('/'));
                names.extend(path.map(|path| format!("{} {path}", &cells[0][2..])));
                continue;
            };
            match marker {
                "flags" => names.extend(
                    words(cells[0])
                        .filter(|it| it.starts_with('-'))
                        .map(str::to_owned),
                ),
                "metrics" | "statsd-metrics" => {
                    names.insert(format!("{} {first}", cells[1]));
                    names.extend(code_spans(cells[2]).map(|label| format!("{first}{{{label}}}")));
                }
                // Keys may move to another table.
                _ if marker.ends_with("keys") => {
                    names.extend(code_spans(cells[0]).map(|key| format!("key {key}")))
                }
                _ => names.extend(first.split(' ').map(|word| {
                    format!(
                        "{} {}",
                        first.split(' ').next().unwrap(),
                        word.trim_matches(['[', ']'])
                    )
                })),
            }
        }
    }
    names
}

/// The fixed parts of the paths of the API that a page names outside the generated tables.
fn routes(text: &str, image: &str) -> Vec<String> {
    let api = match image {
        "metrics-adapter" => "/-/",
        "workqueue-worker" => "/v1/",
        _ => return Vec::new(),
    };
    let paths = text.match_indices(api).map(|(start, _)| {
        let name = text[start + api.len()..].chars();
        let name: String = name
            .take_while(|it| it.is_ascii_lowercase() || *it == '-')
            .collect();
        format!("{api}{name}")
    });
    paths.collect()
}

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .flat_map(|line| line.split('`').skip(1).step_by(2))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|it: char| !it.is_ascii_alphanumeric() && !"-_.".contains(it))
        .map(|word| word.trim_end_matches('.'))
}

/// Whether a binary has a text, such as a route or a variable that it sets for commands.
fn contains(program: &Path, text: &str) -> bool {
    let mut grep = needs::command("grep");
    grep.args(["--quiet", "--fixed-strings", "--", text])
        .arg(program);
    grep.status().unwrap().success()
}

// === impl Help ===

impl Help {
    fn of(program: &Path) -> Self {
        let mut pages = BTreeMap::new();
        let mut unread = vec![String::new()];
        while let Some(command) = unread.pop() {
            let arguments: Vec<&str> = command.split_whitespace().chain(["--help"]).collect();
            let output = child::command(program, &arguments).output().unwrap();
            let page = String::from_utf8(output.stdout).unwrap();
            let names = super::super::help::commands(&page).filter(|name| *name != "help");
            unread.extend(names.map(|name| format!("{command} {name}").trim().to_owned()));
            pages.insert(command, page);
        }
        Self(pages)
    }

    /// Whether the help of a subcommand, of one below it, or of the image has a word.
    fn has(&self, command: &str, word: &str) -> bool {
        let pages = self.0.iter();
        pages
            .filter(|(name, _)| name.is_empty() || name.starts_with(command))
            .any(|(_, page)| page.contains(word) && words(page).any(|it| it == word))
    }

    /// The flags of a code span that the image lacks. The span must begin with the image's name, or on the image's own
    /// pages with a subcommand or a flag.
    fn missing_flags(&self, span: &str, image: &str, is_own_page: bool) -> Vec<String> {
        let after_image = span.strip_prefix(&format!("{image} "));
        let Some(span) = after_image.or(is_own_page.then_some(span)) else {
            return Vec::new();
        };
        let (span, _) = span.split_once(" -- ").unwrap_or((span, ""));
        let command = match span.split(' ').next().unwrap() {
            first if first.starts_with("--") => "",
            first if self.0.contains_key(first) => first,
            _ => return Vec::new(),
        };
        let flags = words(span).filter(|word| word.len() > 2 && word.starts_with("--"));
        flags
            .filter(|flag| !self.has(command, flag))
            .map(|flag| format!("{command} {flag}").trim().to_owned())
            .collect()
    }
}
