//! Collects the licence texts of everything in a binary. Most licences demand that each copy carries their text.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::crates::Crate;
use super::libraries::Libraries;

/// Lower-case prefixes of the names of licence and notice files.
const FILE_NAMES: [&str; 6] = [
    "copying",
    "copyright",
    "licence",
    "license",
    "notice",
    "unlicense",
];
/// Extensions of source files, which are skipped even if their names have such a prefix.
const CODE_ENDINGS: [&str; 5] = ["py", "rs", "sh", "toml", "yml"];

/// One document with the licence texts of several works. A text that several works share is printed once.
#[derive(Default)]
pub(super) struct Licences {
    pub(super) document: String,
    /// The works whose texts were not found.
    pub(super) missing: Vec<String>,
    /// The number of each text that the document has, by the text as it is and by the text without white space.
    numbers: BTreeMap<String, usize>,
    text_count: usize,
}

// === impl Licences ===

impl Licences {
    /// The licences of the crates and libraries in a binary.
    pub(super) fn of_binary(crates: &[Crate], libraries: &Libraries) -> Result<Self> {
        let mut licences = Self::default();
        licences.add_line(
            "The program contains the works below. Its own licence is in the file LICENSE.",
        );
        for package in crates.iter().filter(|package| !package.is_local()) {
            licences.add_crate(package, crates)?;
        }
        licences.add_standard_library(libraries);
        licences.add_glibc(libraries);
        Ok(licences)
    }

    /// The licence of the CA bundle.
    pub(super) fn of_authorities() -> Self {
        let mut licences = Self::default();
        licences.add_heading("Certificates of public authorities: MPL-2.0");
        let path = Path::new("/usr/share/doc/ca-certificates/copyright");
        licences.add_file("ca-certificates", path);
        licences
    }

    fn add_crate(&mut self, package: &Crate, crates: &[Crate]) -> Result<()> {
        let licence = package.licence().unwrap_or_default();
        self.add_heading(&format!("{} {}: {licence}", package.name, package.version));
        if self.add_files_of(package)? {
            return Ok(());
        }

        // Some crates are published without their licence file. The text of Apache-2.0 is the same for all works.
        self.add_line(&format!("Authors: {}", package.authors()));
        if licence.split(" OR ").any(|choice| choice == "Apache-2.0") {
            self.add_file(&package.name, &e2e::root().join("LICENSE"));
            return Ok(());
        }
        // The repository's file may be in another of its crates, as that of mimalloc is in libmimalloc-sys.
        for sibling in crates.iter().filter(|it| it.shares_licence_with(package)) {
            if self.add_files_of(sibling)? {
                return Ok(());
            }
        }
        self.add_missing(&package.name, "the crate has no licence file");
        Ok(())
    }

    /// Adds the licence files of a crate, and returns whether it has any.
    fn add_files_of(&mut self, package: &Crate) -> Result<bool> {
        let dir = package.dir();
        let files = licence_files(&dir)?;
        for path in &files {
            let text = fs::read(path)
                .with_context(|| format!("cannot read the licence file {}", path.display()))?;
            let name = path.strip_prefix(&dir)?.to_string_lossy();
            self.add_text(&name, &String::from_utf8_lossy(&text));
        }
        Ok(!files.is_empty())
    }

    fn add_standard_library(&mut self, libraries: &Libraries) {
        const WORK: &str = "Rust's standard library";
        self.add_heading(&format!("{WORK} {}", libraries.rust_version));
        let dir = libraries.rust_dir.join("share/doc/rust");
        let Some(page) = self.read(WORK, &dir.join("COPYRIGHT-library.html")) else {
            return;
        };

        // The page has the licences of the library's own crates in `pre` elements, most of them many times.
        for part in page.split("</pre>") {
            let (notices, licence) = part.split_once("<pre>").unwrap_or((part, ""));
            let notices = without_markup(notices);
            for line in notices.lines().map(str::trim).filter(|it| !it.is_empty()) {
                self.add_line(line);
            }
            if !licence.is_empty() {
                self.add_text("Licence", &without_markup(licence));
            }
        }
        for name in ["Apache-2.0", "MIT", "Unicode-3.0"] {
            self.add_file(WORK, &dir.join(format!("licenses/{name}.txt")));
        }
    }

    fn add_glibc(&mut self, libraries: &Libraries) {
        let version = &libraries.glibc_version;
        self.add_heading(&format!("glibc {version}: LGPL-2.1-or-later"));
        let Some(package) = &libraries.glibc_package else {
            return self.add_missing("glibc", "the library does not come from a Debian package");
        };

        self.add_line(&format!(
            "The sources are in the package glibc {} of {} {}.",
            package.source_version, package.distribution, package.release
        ));
        self.add_line("To link the program with another glibc, build it from its sources.");
        let notices = format!("/usr/share/doc/{}/copyright", package.name);
        self.add_file("glibc", Path::new(&notices));
        self.add_file("glibc", Path::new("/usr/share/common-licenses/LGPL-2.1"));
    }

    fn add_heading(&mut self, heading: &str) {
        self.add_line(&format!("\n======== {heading}"));
    }

    fn add_line(&mut self, line: &str) {
        self.document.push_str(line);
        self.document.push('\n');
    }

    fn add_file(&mut self, work: &str, path: &Path) {
        if let Some(text) = self.read(work, path) {
            let name = path.file_name().unwrap_or_default();
            self.add_text(&name.to_string_lossy(), &text);
        }
    }

    /// Adds a text, or the number under which the document has it already.
    fn add_text(&mut self, name: &str, text: &str) {
        // Most copies are exact, and removing the white space from all of them would take seconds.
        let key = if self.numbers.contains_key(text) {
            text.to_owned()
        } else {
            text.split_ascii_whitespace().collect()
        };
        if let Some(&number) = self.numbers.get(&key) {
            self.numbers.insert(text.to_owned(), number);
            return self.add_line(&format!("-------- {name}: see text {number} above"));
        }

        self.text_count += 1;
        let number = self.text_count;
        self.numbers.insert(key, number);
        self.numbers.insert(text.to_owned(), number);
        let text = text.trim_end();
        self.add_line(&format!("-------- {name}: text {number}\n\n{text}\n"));
    }

    /// Reads a file that not every machine has. A missing file is recorded, and the build continues.
    fn read(&mut self, work: &str, path: &Path) -> Option<String> {
        match fs::read_to_string(path) {
            Ok(text) => Some(text),
            Err(error) => {
                self.add_missing(work, &format!("{}: {error}", path.display()));
                None
            }
        }
    }

    fn add_missing(&mut self, work: &str, reason: &str) {
        self.add_line("The licence text was not found when this program was built.");
        self.missing.push(format!("{work} ({reason})"));
    }
}

/// The licence files in a directory and below it, sorted. Crates keep those of copied C code beside that code.
fn licence_files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    let is_licence_dir = dir.ends_with(".licenses") || dir.ends_with("LICENSES");
    for entry in fs::read_dir(dir)
        .with_context(|| format!("cannot look for licence files in {}", dir.display()))?
    {
        let entry = entry?;
        let path = entry.path();
        if entry.file_type()?.is_dir() {
            files.extend(licence_files(&path)?);
        } else if is_licence_dir || is_licence_name(&entry.file_name().to_string_lossy()) {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn is_licence_name(name: &str) -> bool {
    let name = name.to_lowercase();
    let ending = name.rsplit_once('.').map_or("", |(_, ending)| ending);
    FILE_NAMES.iter().any(|start| name.starts_with(start)) && !CODE_ENDINGS.contains(&ending)
}

/// The text of a piece of HTML. Only numbered characters such as `&#34;` are unescaped.
fn without_markup(html: &str) -> String {
    let mut escaped = String::new();
    for piece in html.split('<') {
        escaped.push_str(piece.split_once('>').map_or(piece, |(_tag, after)| after));
    }

    let mut pieces = escaped.split('&');
    let mut text = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        let (character, rest) = numbered_character(piece).unwrap_or(('&', piece));
        text.push(character);
        text.push_str(rest);
    }
    text
}

/// Splits `#34;rest` into the character with that number and the rest.
fn numbered_character(text: &str) -> Option<(char, &str)> {
    let (number, rest) = text.strip_prefix('#')?.split_once(';')?;
    Some((char::from_u32(number.parse().ok()?)?, rest))
}
