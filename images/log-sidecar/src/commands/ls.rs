//! `ls`: lists the objects in the store. The output has stable columns for scripts, or is a table on a terminal.

use std::io::{self, IsTerminal, Write};
use std::time::UNIX_EPOCH;

use anyhow::Result;
use management::ctl::{row, table};
use management::rfc3339;
use serde_json::json;
use tailing::archive::{Object, Saved, by_file};
use tailing::generation::unescaped;
use timestamps::WallMs;

use super::StoreCommand;
use super::read::names;
use super::select::Selection;
use crate::config::args::LsArgs;

/// First line of the table.
const TITLES: [&str; 6] = ["UPLOADED", "STREAM", "FILE", "FROM", "TO", "KEY"];

impl StoreCommand<'_> {
    pub(super) async fn ls(&self, args: &LsArgs) -> Result<bool> {
        let Selection { saved, owners, .. } = self.selection(&args.owner, None).await?;
        let mut out = io::BufWriter::new(io::stdout().lock());
        if !self.json && (args.long || io::stdout().is_terminal()) {
            writeln!(out, "{}", table(&rows(&saved)))?;
            out.flush()?;
            return Ok(false);
        }

        for saved in &saved {
            let origin = &saved.seal.origin;
            let stream = &origin.stream;
            let generation = origin.generation;
            for (object, end) in saved.parts() {
                let start = object.start;
                let key = &object.listed.key;
                if !self.json {
                    writeln!(out, "{stream} {generation} {start} {end} {key}")?;
                    continue;
                }
                let name = String::from_utf8_lossy(&unescaped(&origin.name)).into_owned();
                let mut line = json!({
                    "stream": stream,
                    "generation": generation,
                    "start": start,
                    "end": end,
                    "key": key,
                    "name": name,
                    "uploaded": uploaded(object),
                });
                for (kind, name) in &owners[&saved.dir] {
                    line[kind] = json!(name);
                }
                writeln!(out, "{line}")?;
            }
        }
        out.flush()?;
        Ok(false)
    }
}

/// The rows of the table: the titles, then one row for each object.
fn rows(saved: &[Saved]) -> Vec<Vec<String>> {
    let files = by_file(saved);
    let mut rows = vec![row(TITLES)];
    for (generations, path) in files.iter().zip(names(&files)) {
        let file = path.file_name().unwrap_or_default().to_string_lossy();
        for saved in generations {
            for (object, end) in saved.parts() {
                rows.push(vec![
                    uploaded(object),
                    saved.seal.origin.stream.clone(),
                    file.clone().into_owned(),
                    object.start.to_string(),
                    end.to_string(),
                    object.listed.key.clone(),
                ]);
            }
        }
    }
    rows
}

fn uploaded(object: &Object) -> String {
    rfc3339(UNIX_EPOCH + object.listed.stored_at.since(WallMs::ZERO))
}
