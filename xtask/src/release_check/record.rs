//! The file of the passed steps. Each line is `COMMIT STEP SECONDS [ARCH=DIGEST]...`.
//!
//! Lines are only appended, so `cat` merges the records of several machines.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};

use crate::candidate::Digest;
use crate::commit::Commit;

/// The digests of binaries, by the name of their architecture.
pub(super) type Digests = BTreeMap<String, Digest>;

pub(super) struct Record {
    pub(super) path: PathBuf,
    passes: Vec<Pass>,
}

/// A step that has passed.
pub(super) struct Pass {
    pub(super) commit: Commit,
    pub(super) step: String,
    pub(super) took: Duration,
    pub(super) digests: Digests,
}

// === impl Record ===

impl Record {
    /// A missing file is an empty record.
    pub(super) fn read(path: &Path) -> Result<Self> {
        let text = match fs::read_to_string(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => String::new(),
            other => other.with_context(|| format!("cannot read the record {}", path.display()))?,
        };
        let mut passes = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            let line = line.trim_start_matches('\u{feff}').trim();
            if line.is_empty() {
                continue;
            }
            passes.push(Pass::parse(line).with_context(|| {
                format!(
                    "{}:{number}: expected `COMMIT STEP SECONDS [ARCH=DIGEST]...`; remove this line, or give --record \
                     another file",
                    path.display()
                )
            })?);
        }
        Ok(Self {
            path: path.to_owned(),
            passes,
        })
    }

    /// The passes of one commit, the latest first.
    pub(super) fn passes_of(&self, commit: &Commit) -> impl Iterator<Item = &Pass> {
        self.passes
            .iter()
            .rev()
            .filter(move |pass| pass.commit == *commit)
    }

    /// Creates the file if it is missing, so that a wrong path shows before the first step.
    pub(super) fn ensure_writable(&self) -> Result<()> {
        self.write("")
    }

    pub(super) fn add(&mut self, pass: Pass) -> Result<()> {
        self.write(&format!("{pass}\n"))?;
        self.passes.push(pass);
        Ok(())
    }

    fn write(&self, text: &str) -> Result<()> {
        append(&self.path, text)
            .with_context(|| format!("cannot write the record {}", self.path.display()))
    }
}

/// Appends a text on a new line, because an editor may have left the last line without its end.
fn append(path: &Path, text: &str) -> io::Result<()> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    let mut file = File::options().create(true).append(true).open(path)?;
    if fs::read(path)?.last().is_some_and(|byte| *byte != b'\n') {
        file.write_all(b"\n")?;
    }
    file.write_all(text.as_bytes())?;
    file.sync_all()
}

// === impl Pass ===

impl Pass {
    fn parse(line: &str) -> Option<Self> {
        let mut words = line.split_whitespace();
        let commit = Commit::parse(words.next()?)?;
        let step = words.next()?.to_owned();
        let seconds: u32 = words.next()?.parse().ok()?;
        let mut digests = Digests::new();
        for word in words {
            let (arch, digest) = word.split_once('=')?;
            digests.insert(arch.to_owned(), Digest(digest.to_owned()));
        }
        Some(Self {
            commit,
            step,
            took: Duration::from_secs(seconds.into()),
            digests,
        })
    }
}

impl fmt::Display for Pass {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} {} {}",
            self.commit,
            self.step,
            self.took.as_secs()
        )?;
        for (arch, Digest(digest)) in &self.digests {
            write!(formatter, " {arch}={digest}")?;
        }
        Ok(())
    }
}
