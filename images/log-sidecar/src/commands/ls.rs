//! `ls`: lists the objects in the store. The output has stable columns for scripts, or is a table on a terminal.

use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::time::UNIX_EPOCH;

use anyhow::Result;
use management::progress::Meter;
use management::rfc3339;
use serde_json::json;
use tailing::archive::Object;
use tailing::generation::unescaped;
use timestamps::WallMs;

use super::StoreCommand;
use super::select::Selection;
use super::walk::{Need, Opened, Piece, Walk};
use crate::config::args::LsArgs;
use crate::owner::Owner;

/// First line of the table.
const TITLES: [&str; 6] = ["UPLOADED", "STREAM", "FILE", "FROM", "TO", "KEY"];
/// A longer cell does not widen its column.
const WIDTH_MAX: usize = 200;

/// The widths of the table's columns. The last one is not padded.
#[derive(Default)]
struct Widths([usize; 5]);

impl StoreCommand<'_> {
    pub(super) async fn ls(&self, args: &LsArgs) -> Result<bool> {
        let owners = self.owners(&args.owner)?;
        let selection = self.listed_of(&owners).await?;
        let mut out = io::BufWriter::new(io::stdout().lock());
        if !self.json && (args.long || io::stdout().is_terminal()) {
            self.print_table(selection, &mut out).await?;
            out.flush()?;
            return Ok(false);
        }

        let walk = Walk::open(&self.store, selection, None, |_| Some(Need::Wanted)).await?;
        let meter = Meter::beside_results("objects printed");
        walk.for_each_batch(async |batch| {
            for piece in batch.iter().flat_map(|section| &section.pieces) {
                self.print_piece(piece, &owners.of(&piece.saved.dir), &meter, &mut out)?;
            }
            Ok(())
        })
        .await?;
        out.flush()?;
        Ok(false)
    }

    fn print_piece(
        &self,
        piece: &Piece,
        owner: &Owner,
        meter: &Meter,
        out: &mut impl Write,
    ) -> io::Result<()> {
        let origin = &piece.saved.seal.origin;
        let stream = &origin.stream;
        let generation = origin.generation;
        for (object, end) in piece.parts() {
            meter.step();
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
            for (kind, name) in owner {
                line[kind] = json!(name);
            }
            writeln!(out, "{line}")?;
        }
        Ok(())
    }

    async fn print_table(&self, selection: Selection, out: &mut impl Write) -> Result<()> {
        let titles = TITLES.map(str::to_owned);
        let mut widths = Widths::default();
        widths.fit(&titles);
        // The last object of a generation has its largest numbers.
        let measure = |Opened { saved, .. }: &Opened| {
            for part in saved.parts() {
                widths.fit(&row(&saved.seal.origin.stream, "", part));
            }
            Some(Need::Wanted)
        };
        let mut walk = Walk::open(&self.store, selection, None, measure).await?;
        walk.group_by_file();
        for file in walk.files() {
            widths.fit(&[
                String::new(),
                String::new(),
                file_name(file.name.as_deref()),
            ]);
        }

        widths.print(&titles, out)?;
        let meter = Meter::beside_results("objects printed");
        walk.for_each_batch(async |batch| {
            for section in batch {
                let file = file_name(section.name.as_deref());
                for part in section.pieces.iter().flat_map(Piece::parts) {
                    meter.step();
                    widths.print(&row(section.log.stream, &file, part), out)?;
                }
            }
            Ok(())
        })
        .await?;
        Ok(())
    }
}

// === impl Widths ===

impl Widths {
    fn fit(&mut self, cells: &[String]) {
        for (width, cell) in self.0.iter_mut().zip(cells) {
            *width = cell.chars().count().clamp(*width, WIDTH_MAX);
        }
    }

    fn print(&self, [cells @ .., key]: &[String; 6], out: &mut impl Write) -> io::Result<()> {
        for (cell, width) in cells.iter().zip(self.0) {
            write!(out, "{cell:width$}  ")?;
        }
        writeln!(out, "{key}")
    }
}

fn row(stream: &str, file: &str, (object, end): (&Object, u64)) -> [String; 6] {
    [
        uploaded(object),
        stream.to_owned(),
        file.to_owned(),
        object.start.to_string(),
        end.to_string(),
        object.listed.key.clone(),
    ]
}

fn file_name(path: Option<&Path>) -> String {
    path.and_then(Path::file_name)
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

fn uploaded(object: &Object) -> String {
    rfc3339(UNIX_EPOCH + object.listed.stored_at.since(WallMs::ZERO))
}
