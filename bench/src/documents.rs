//! Writes the files of a run: the short page, its plots, and the page with all other results.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::origin::Origin;
use crate::report::Report;
use crate::{Image, headline, page, plot, write_file};

/// The paths of the pages.
pub(crate) struct Documents {
    short_page: PathBuf,
    full_page: PathBuf,
}

impl Documents {
    /// The pages below `dir`, at the paths that they have in the repository.
    pub(crate) fn new(dir: PathBuf) -> Self {
        Self {
            short_page: dir.join("docs/benchmarks.md"),
            full_page: dir.join("bench/results.md"),
        }
    }

    /// Resets both benchmark pages, so that no older figure appears below the header of this run.
    pub(crate) fn begin(&self, origin: &Origin) -> Result<()> {
        create(&self.short_page, &page::empty_short_page(origin))?;
        create(&self.full_page, &page::empty_full_page())
    }

    /// Replaces the plot of an image, and its section on both benchmark pages.
    pub(crate) fn write(&self, image: &Image, report: &Report, origin: &Origin) -> Result<()> {
        if !self.short_page.exists() {
            self.begin(origin)?;
        }

        let ordinary = report.ordinary.as_deref().unwrap_or(image.ordinary);
        let headlines = headline::choose(&report.comparisons, ordinary)?;
        let plot = self.short_page.with_file_name(page::plot_path(image.name));
        create(&plot, &plot::svg(image.name, &headlines))?;

        update(&self.short_page, |text| {
            let section =
                page::short_section(image, &headlines, report) + &page::separate_run(text, origin);
            page::replace_section(text, image.name, &section)
        })?;
        update(&self.full_page, |text| {
            let section = page::full_section(image, &headlines, report);
            page::replace_section(text, image.name, &section)
        })
    }
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Replaces the text of a file with the result of `change`.
fn update(path: &Path, change: impl FnOnce(&str) -> Result<String>) -> Result<()> {
    let text = change(&read(path)?).with_context(|| format!("cannot update {}", path.display()))?;
    write_file(path, text)
}

/// Writes a file, and creates its directory if that is missing.
fn create(path: &Path, text: &str) -> Result<()> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)
            .with_context(|| format!("cannot create the directory {}", dir.display()))?;
    }
    write_file(path, text)
}
