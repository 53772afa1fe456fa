//! `restore` and `export`: write saved logs to files.

use std::cell::OnceCell;
use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::UNIX_EPOCH;

use anyhow::{Context, Result, ensure};
use flate2::write::GzEncoder;
use management::progress::Progress;
use timestamps::WallNs;

use super::cat::{Notes, Printer};
use super::read::{Part, take_objects};
use super::request::Request;
use super::walk::Walk;
use super::{StoreCommand, print_note};
use crate::config::args::{ExportArgs, OwnerArgs, RestoreArgs};
use crate::owner::Owner;

/// The format of the files that `export` writes.
#[derive(Clone, Copy, PartialEq)]
enum ExportFormat {
    Plain,
    Gzip,
}

/// A file that `restore` is writing under its hidden name.
struct Restored<'a> {
    path: PathBuf,
    /// Set when the first object of the file is due.
    file: SharedFile,
    printer: Printer<'a, BufWriter<SharedFile>>,
    is_damaged: bool,
}

/// A file that is created after its writer.
#[derive(Clone, Default)]
struct SharedFile(Rc<OnceCell<File>>);

impl StoreCommand<'_> {
    /// Writes each file with the lines that `cat` prints of it.
    pub(super) async fn restore(&self, args: &RestoreArgs) -> Result<bool> {
        let request = Request::by_time(&args.time, self.config)?;
        let everyone = OwnerArgs::default();
        let selection = self.listed_for(&request, &self.owners(&everyone)?).await?;
        let walk = self.walk_window(selection, &request).await?;
        let dir = &args.dir;
        create_output_dir(dir)?;
        self.refuse_existing(&walk, &request, dir).await?;

        let mut notes = Notes::default();
        let mut is_damaged = false;
        let mut count = 0;
        let mut progress = Progress::new(
            "files restored",
            walk.files().filter_map(|it| it.name).count(),
        );
        let mut current = None;
        let is_incomplete = self
            .for_each_plan(&walk, &request, async |plan| {
                let mut downloads = self.download(plan.objects());
                for log in &plan.files {
                    let restored =
                        current.get_or_insert_with(|| Restored::new(dir.join(log.name), &request));
                    if !log.objects.is_empty() {
                        restored.create()?;
                    }
                    restored.printer.begin_section(log)?;
                    let copy = |part: &Part<'_>| restored.printer.print_part(part, &Owner::new());
                    restored.is_damaged |=
                        take_objects(&mut downloads, &log.objects, &request, copy).await?;
                    if log.section.ends_file {
                        count += u64::from(restored.finish(log.section.modified_at, &request)?);
                        restored.printer.add_notes(log.name, &mut notes);
                        is_damaged |= restored.is_damaged;
                        current = None;
                        progress.step(1);
                    }
                }
                Ok(())
            })
            .await?;
        notes.print(&request);
        self.print_totals("restore", &[("files", count)])?;
        Ok(is_incomplete || is_damaged)
    }

    /// Fails before anything is written if `restore` would replace a file.
    async fn refuse_existing(
        &self,
        walk: &Walk<'_>,
        request: &Request<'_>,
        dir: &Path,
    ) -> Result<()> {
        if !walk
            .files()
            .filter_map(|it| it.name)
            .any(|name| dir.join(name).exists())
        {
            return Ok(());
        }
        // The window may need nothing of the existing files.
        walk.for_each_batch(async |batch| {
            for log in self.plan(request, batch).await?.files {
                if !log.objects.is_empty() {
                    ensure_absent(&dir.join(log.name))?;
                }
            }
            Ok(())
        })
        .await?;
        Ok(())
    }

    /// Writes each object that has a wanted line. It stays whole, because the name of its file has its offset.
    pub(super) async fn export(&self, args: &ExportArgs) -> Result<bool> {
        let request = Request::by_time(&args.time, self.config)?;
        let everyone = OwnerArgs::default();
        let selection = self.listed_for(&request, &self.owners(&everyone)?).await?;
        let walk = self.walk_window(selection, &request).await?;
        let dir = &args.dir;
        create_output_dir(dir)?;
        let format = if args.gzip {
            ExportFormat::Gzip
        } else {
            ExportFormat::Plain
        };

        let mut notes = Notes::default();
        let mut is_damaged = false;
        let mut count = 0;
        let mut done = 0;
        let mut total = walk.object_count();
        let mut progress = Progress::new("objects exported", total);
        let mut printer = Printer::new(io::sink(), &request);
        let is_incomplete = self
            .for_each_plan(&walk, &request, async |plan| {
                let listed = plan
                    .files
                    .iter()
                    .flat_map(|it| it.section.objects())
                    .count();
                count += plan.objects().count();
                total = total.saturating_sub(listed - plan.objects().count());
                let mut downloads = self.download(plan.objects());
                for log in &plan.files {
                    let path = dir.join(log.name);
                    fs::create_dir_all(path.parent().unwrap_or(dir))?;
                    printer.begin_section(log)?;
                    let copy = |part: &Part<'_>| {
                        done += 1;
                        progress.reach(done, total);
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
                    is_damaged |=
                        take_objects(&mut downloads, &log.objects, &request, copy).await?;
                    if log.section.ends_file {
                        printer.add_notes(log.name, &mut notes);
                        printer = Printer::new(io::sink(), &request);
                    }
                }
                Ok(())
            })
            .await?;
        progress.reach(done, done);
        notes.print(&request);
        self.print_totals("export", &[("objects", count as u64)])?;
        Ok(is_incomplete || is_damaged)
    }
}

// === impl Restored ===

impl<'a> Restored<'a> {
    fn new(path: PathBuf, request: &'a Request<'a>) -> Self {
        let file = SharedFile::default();
        Self {
            path,
            printer: Printer::new(BufWriter::new(file.clone()), request),
            file,
            is_damaged: false,
        }
    }

    /// Creates the file, unless an earlier section has.
    fn create(&self) -> Result<()> {
        if self.file.0.get().is_none() {
            fs::create_dir_all(self.path.parent().unwrap_or(Path::new(".")))?;
            let file = begin(&self.path)?;
            // Another command may have written a file with this name while `begin` was waiting.
            if let Err(error) = ensure_absent(&self.path) {
                fs::remove_file(unfinished(&self.path))?;
                return Err(error);
            }
            self.file.0.get_or_init(|| file);
        }
        Ok(())
    }

    /// Gives the file its name and its time. Returns whether there is a file.
    fn finish(&mut self, modified_at: WallNs, request: &Request<'_>) -> Result<bool> {
        let Self { path, printer, .. } = self;
        let Some(file) = self.file.0.get() else {
            return Ok(false);
        };
        printer
            .end_file()
            .and_then(|()| printer.finish())
            .with_context(|| format!("cannot write {}", path.display()))?;
        file.set_modified(UNIX_EPOCH + modified_at.since(WallNs::ZERO))?;

        let unfinished = unfinished(path);
        if self.is_damaged {
            // An incomplete file keeps its hidden name, so that no program reads it as a complete one.
            print_note(&format!(
                "this file is incomplete: {}",
                unfinished.display()
            ));
        } else if request.times.is_some() && !printer.take_has_printed() {
            fs::remove_file(unfinished)?;
            return Ok(false);
        } else {
            fs::rename(unfinished, path)?;
        }
        Ok(true)
    }
}

// === impl SharedFile ===

impl Write for SharedFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get().ok_or(io::ErrorKind::NotFound)?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn ensure_absent(path: &Path) -> Result<()> {
    ensure!(
        !path.exists(),
        "{} exists already; choose an empty directory",
        path.display()
    );
    Ok(())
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
        let mut encoder = GzEncoder::new(&file, flate2::Compression::fast());
        io::copy(&mut part.content()?, &mut encoder)?;
        encoder.finish()?;
    } else {
        io::copy(&mut part.content()?, &mut file)?;
    }
    Ok(fs::rename(unfinished(&path), path)?)
}

/// Creates a file under a hidden name, replacing any leftover of an interrupted command.
fn begin(path: &Path) -> io::Result<File> {
    durable_files::create_temporary(&unfinished(path), 0o666)
}

/// The hidden name that a file has until it is complete.
fn unfinished(path: &Path) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    path.with_file_name(name)
}
