//! Finds the crates that are in the binary of an image.
//!
//! Macros, build scripts and the crates of tests are left out, because none of their code is in the binary.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use object::{Object, ObjectSymbol};
use serde::Deserialize;

use crate::process::cargo;
use crate::target::Target;

/// Name and version of a crate.
pub(super) type Id = (String, String);

/// A crate, as `cargo metadata` describes it.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Crate {
    pub(super) name: String,
    pub(super) version: String,
    authors: Vec<String>,
    license: Option<String>,
    manifest_path: PathBuf,
    repository: Option<String>,
    /// Where the crate was downloaded from. The crates of this workspace have no source.
    source: Option<String>,
    /// The crates of the same binary that this crate uses.
    #[serde(skip)]
    pub(super) uses: BTreeSet<Id>,
}

/// For each crate, the crates that it uses.
type Graph = BTreeMap<Id, BTreeSet<Id>>;

/// The crates of one call of `cargo build`.
pub(super) struct Build {
    target: Target,
    crates: BTreeMap<Id, Crate>,
    graph: Graph,
}

// === impl Build ===

impl Build {
    /// Queries cargo for the crates of images that are built together.
    pub(super) fn of(images: &[String], target: &Target) -> Result<Self> {
        #[derive(Deserialize)]
        struct Metadata {
            packages: Vec<Crate>,
        }

        let triple = target.triple();
        let metadata = ask_cargo(&[
            "metadata",
            "--format-version=1",
            "--filter-platform",
            &triple,
        ])?;
        let metadata: Metadata = serde_json::from_str(&metadata)
            .context("cannot parse the output of `cargo metadata`")?;
        let crates = metadata.packages.into_iter().map(|it| (it.id(), it));
        Ok(Self {
            target: *target,
            crates: crates.collect(),
            graph: graph(images, target)?,
        })
    }

    /// The crates in the binary of an image, sorted by name. The image's own crate is among them.
    ///
    /// Images that are built together share the features of their crates, so one image can bring a crate such as `h2`
    /// into the build of another. The linker mostly drops such a crate. So it is only listed if `has_code_of` its name.
    pub(super) fn crates_of(
        &self,
        image: &str,
        has_code_of: impl Fn(&str) -> bool,
    ) -> Result<Vec<Crate>> {
        let alone = graph(&[image.to_owned()], &self.target)?;
        let root = (image.to_owned(), env!("CARGO_PKG_VERSION").to_owned());
        let mut ids = reachable(&self.graph, root);
        ids.retain(|id| alone.contains_key(id) || has_code_of(&id.0));

        let mut crates = Vec::new();
        for id in &ids {
            let mut found = self.crates.get(id).cloned().with_context(|| {
                format!("`cargo tree` lists {id:?}, but `cargo metadata` does not")
            })?;
            found.uses = &self.graph[id] & &ids;
            crates.push(found);
        }
        Ok(crates)
    }
}

// === impl Crate ===

impl Crate {
    pub(super) fn id(&self) -> Id {
        (self.name.clone(), self.version.clone())
    }

    /// Whether the crate belongs to this workspace. A public crate of the same name has nothing to do with it.
    pub(super) fn is_local(&self) -> bool {
        self.source.is_none()
    }

    /// The licence as an SPDX expression. Old crates write `/` for `OR`.
    pub(super) fn licence(&self) -> Option<String> {
        Some(
            self.license
                .as_ref()?
                .split('/')
                .map(str::trim)
                .collect::<Vec<_>>()
                .join(" OR "),
        )
    }

    /// Whether both crates are published from one repository, under the same licence.
    pub(super) fn shares_licence_with(&self, other: &Self) -> bool {
        self.repository.is_some()
            && self.repository == other.repository
            && self.license == other.license
    }

    pub(super) fn authors(&self) -> String {
        self.authors.join(", ")
    }

    /// The directory with the crate's sources.
    pub(super) fn dir(&self) -> PathBuf {
        self.manifest_path.with_file_name("")
    }
}

/// The names of the crates that the symbols of a binary mention, with `_` for `-`.
pub(super) fn named_in_symbols(binary: &[u8]) -> Result<BTreeSet<String>> {
    let file = object::File::parse(binary).context("cannot read the symbols of the binary")?;
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_' && c != ':';

    let mut names = BTreeSet::new();
    for symbol in file.symbols() {
        // The symbol of a generic function has several paths, as in `<h2::Error as core::fmt::Debug>::fmt`.
        let paths = format!("{:#}", rustc_demangle::demangle(symbol.name()?));
        for path in paths.split(is_separator) {
            names.extend(path.split_once("::").map(|(name, _)| name.to_owned()));
        }
    }
    Ok(names)
}

/// Runs `cargo tree`, which applies the features of exactly these images. `cargo metadata` would apply those of the
/// whole workspace.
fn graph(images: &[String], target: &Target) -> Result<Graph> {
    let triple = target.triple();
    let mut arguments = vec!["tree", "--edges=normal,no-proc-macro", "--prefix=depth"];
    arguments.extend(["--format= {p}", "--color=never", "--target", &triple]);
    for image in images {
        arguments.extend(["--package", image]);
    }
    parse_tree(&ask_cargo(&arguments)?)
}

/// Reads lines such as `2 bytes v1.12.2`, which begin with the depth in the tree.
fn parse_tree(tree: &str) -> Result<Graph> {
    let mut graph = Graph::new();
    let mut ancestors: Vec<Id> = Vec::new();
    for line in tree.lines().filter(|line| !line.is_empty()) {
        let (depth, id) = parse_line(line)
            .with_context(|| format!("cannot parse this line of `cargo tree`: {line}"))?;
        ancestors.truncate(depth);
        if let Some(parent) = ancestors.last() {
            graph.entry(parent.clone()).or_default().insert(id.clone());
        }
        graph.entry(id.clone()).or_default();
        ancestors.push(id);
    }
    Ok(graph)
}

fn parse_line(line: &str) -> Option<(usize, Id)> {
    let mut words = line.split(' ');
    let depth = words.next()?.parse().ok()?;
    let name = words.next()?;
    let version = words.next()?.strip_prefix('v')?;
    Some((depth, (name.to_owned(), version.to_owned())))
}

/// A crate, and all crates that it uses directly or indirectly.
fn reachable(graph: &Graph, root: Id) -> BTreeSet<Id> {
    let mut found = BTreeSet::new();
    let mut open = vec![root];
    while let Some(id) = open.pop() {
        if !found.contains(&id) {
            open.extend(graph.get(&id).into_iter().flatten().cloned());
            found.insert(id);
        }
    }
    found
}

fn ask_cargo(arguments: &[&str]) -> Result<String> {
    let output = cargo(arguments).output().context("cannot start cargo")?;
    ensure!(
        output.status.success(),
        "`cargo {}` failed: {}",
        arguments.join(" "),
        String::from_utf8_lossy(&output.stderr).trim()
    );
    Ok(String::from_utf8(output.stdout)?)
}
