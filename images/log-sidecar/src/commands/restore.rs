//! `restore` and `export`: write saved logs to files.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use flate2::write::GzEncoder;
use management::Progress;
use timestamps::WallNs;

use super::cat::{Notes, Printer};
use super::read::{Part, take_objects};
use super::request::Request;
use super::{StoreCommand, print_note};
use crate::config::args::{ExportArgs, RestoreArgs};
use crate::owner::Owner;

/// The format of the files that `export` writes.
#[derive(Clone, Copy, PartialEq)]
enum ExportFormat {
    Plain,
    Gzip,
}

impl StoreCommand<'_> {
    /// Writes each file with the lines that `cat` prints of it.
    pub(super) async fn restore(&self, args: &RestoreArgs) -> Result<bool> {
        let request = Request::by_time(&args.time, &self.config.descriptions)?;
        let (saved, unreadable_prefixes) = self
            .open(self.listed(Some(&request)).await?, Some(&request))
            .await?;
        let dir = &args.dir;
        create_output_dir(dir)?;
        let mut plan = self.plan(&request, &saved, &unreadable_prefixes).await?;
        let mut notes = Notes::default();
        for log in plan.files.extract_if(.., |log| log.objects.is_empty()) {
            notes.add_skipped(&log);
        }
        for log in &plan.files {
            let path = dir.join(&log.name);
            ensure!(
                !path.exists(),
                "{} exists already; choose an empty directory",
                path.display()
            );
        }

        let mut is_incomplete = plan.is_incomplete;
        let mut count = 0;
        let mut progress = Progress::new("files restored", plan.files.len());
        let mut downloads = self.download(plan.objects());
        for log in &plan.files {
            let path = dir.join(&log.name);
            fs::create_dir_all(path.parent().unwrap_or(dir))?;
            let file = begin(&path)?;
            let mut printer = Printer::new(BufWriter::new(&file), &request);
            printer.begin_file(log)?;
            let copy = |part: &Part<'_>| printer.print_part(part, &Owner::new());
            let is_damaged = take_objects(&mut downloads, &log.objects, &request, copy).await?;
            printer
                .end_file()
                .and_then(|()| printer.finish())
                .with_context(|| format!("cannot write {}", path.display()))?;
            printer.add_notes(&log.name.display().to_string(), &mut notes);
            file.set_modified(UNIX_EPOCH + log.modified_at.since(WallNs::ZERO))?;
            progress.step(1);

            let unfinished = unfinished(&path);
            if is_damaged {
                // An incomplete file keeps its hidden name, so that no program reads it as a complete one.
                print_note(&format!(
                    "this file is incomplete: {}",
                    unfinished.display()
                ));
                is_incomplete = true;
            } else if request.times.is_some() && !printer.take_has_printed() {
                fs::remove_file(unfinished)?;
                continue;
            } else {
                fs::rename(unfinished, path)?;
            }
            count += 1;
        }
        notes.print(&request);
        self.print_totals("restore", &[("files", count)])?;
        Ok(is_incomplete)
    }

    /// Writes each object that has a wanted line. It stays whole, because the name of its file has its offset.
    pub(super) async fn export(&self, args: &ExportArgs) -> Result<bool> {
        let request = Request::by_time(&args.time, &self.config.descriptions)?;
        let (saved, unreadable_prefixes) = self
            .open(self.listed(Some(&request)).await?, Some(&request))
            .await?;
        let dir = &args.dir;
        create_output_dir(dir)?;
        let format = if args.gzip {
            ExportFormat::Gzip
        } else {
            ExportFormat::Plain
        };
        let plan = self.plan(&request, &saved, &unreadable_prefixes).await?;

        let mut is_incomplete = plan.is_incomplete;
        let mut notes = Notes::default();
        let mut count = plan.objects().count();
        let mut progress = Progress::new("objects exported", count);
        let mut downloads = self.download(plan.objects());
        for log in &plan.files {
            let path = dir.join(&log.name);
            fs::create_dir_all(path.parent().unwrap_or(dir))?;
            let mut printer = Printer::new(io::sink(), &request);
            printer.begin_file(log)?;
            let copy = |part: &Part<'_>| {
                progress.step(1);
                if request.line_times().is_some() {
                    printer.print_part(part, &Owner::new())?;
                    printer.end_file()?;
                    if !printer.take_has_printed() {
                        count -= 1;
                        return Ok(());
                    }
                }
                export_object(part, &path, format)
            };
            is_incomplete |= take_objects(&mut downloads, &log.objects, &request, copy).await?;
            printer.add_notes(&log.name.display().to_string(), &mut notes);
        }
        notes.print(&request);
        self.print_totals("export", &[("objects", count as u64)])?;
        Ok(is_incomplete)
    }
}

fn create_output_dir(dir: &Path) -> Result<()> {
    ensure!(
        dir.is_dir() || !dir.exists(),
        "{} is a file; name a directory to write to",
        dir.display()
    );
    fs::create_dir_all(dir)
        .with_context(|| format!("cannot create the output directory {}", dir.display()))
}

fn export_object(part: &Part<'_>, log: &Path, format: ExportFormat) -> Result<()> {
    let extension = match format {
        ExportFormat::Plain => "",
        ExportFormat::Gzip => ".gz",
    };
    let mut path = log.as_os_str().to_owned();
    path.push(format!(".{:020}{extension}", part.object.start));
    let path = PathBuf::from(path);

    let mut file = begin(&path)?;
    if format == ExportFormat::Gzip {
        let mut file = GzEncoder::new(file, flate2::Compression::fast());
        io::copy(&mut part.content()?, &mut file)?;
        file.finish()?;
    } else {
        io::copy(&mut part.content()?, &mut file)?;
    }
    Ok(fs::rename(unfinished(&path), path)?)
}

/// Creates a file under a hidden name, replacing any leftover of an interrupted command.
fn begin(path: &Path) -> io::Result<File> {
    let path = unfinished(path);
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::create_new(path),
    }
}

/// The hidden name that a file has until it is complete.
fn unfinished(path: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    path.with_file_name(name)
}
