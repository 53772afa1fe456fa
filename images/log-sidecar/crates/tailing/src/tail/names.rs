//! Relates the name of a log to the names that rotation gives its copies.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use jiff::civil::Date;
use memchr::memrchr;
use timestamps::WallNs;

use crate::disk::{Found, has_compressed_extension};

/// A number of at least this many digits in a name is a date or an id, and does not count rotations.
const DATE_DIGITS: usize = 8;
/// Caddy appends one of these words to the time of a rotation.
const ROTATION_REASONS: [&[u8]; 2] = [b"-size", b"-time"];
/// How many directories below its log an archive is expected at most, as in `archive/2026-01/`.
const ARCHIVE_DEPTH_MAX: usize = 2;

/// The logs that log4j2 or logback may have rotated to `path`, the likeliest first: `web.log` for `web-2026-01-31.log`
/// and for `old/web-1.log.gz`. There is none for `web-1.log`, which may be the log of another program.
#[must_use]
pub fn unrotated_paths(path: &Path) -> Vec<PathBuf> {
    let decompressed = without_compressed_extension(file_name(path));
    let plain = decompressed.unwrap_or(file_name(path));
    let (stem, extension) = plain.split_at(memrchr(b'.', plain).unwrap_or(plain.len()));

    let mut paths = Vec::new();
    let shorter_stems: Vec<&[u8]> = numbered_original(stem).collect();
    if decompressed.is_some()
        && !shorter_stems
            .iter()
            .any(|shorter| is_date(&stem[shorter.len()..]))
    {
        paths.push(path.with_extension(""));
    }
    for shorter in shorter_stems.into_iter().rev() {
        let suffix = &stem[shorter.len()..];
        let is_index = numbers(suffix).all(|number| number.len() < DATE_DIGITS);
        if is_date(suffix) || decompressed.is_some() && is_index {
            let name = [shorter, extension].concat();
            let dirs = path.ancestors().skip(1).take(1 + ARCHIVE_DEPTH_MAX);
            paths.extend(dirs.map(|dir| dir.join(OsStr::from_bytes(&name))));
        }
    }
    paths
}

/// The logs whose names `path` has with any number: `web.log` for `web-1767225600.log.gz`. The name proves nothing.
pub(super) fn unnumbered_paths(path: &Path) -> Vec<PathBuf> {
    let plain = without_compressed_extension(file_name(path)).unwrap_or(file_name(path));
    let (stem, extension) = plain.split_at(memrchr(b'.', plain).unwrap_or(plain.len()));
    let mut paths = Vec::new();
    for shorter in numbered_original(stem) {
        let name = [shorter, extension].concat();
        let dirs = path.ancestors().skip(1).take(1 + ARCHIVE_DEPTH_MAX);
        paths.extend(dirs.map(|dir| dir.join(OsStr::from_bytes(&name))));
    }
    paths
}

fn numbers(text: &[u8]) -> impl Iterator<Item = &str> {
    text.split(|byte| !byte.is_ascii_digit())
        .filter(|digits| !digits.is_empty())
        .flat_map(str::from_utf8)
}

/// Whether the end of a name begins with a real date, as in `-2026-01-31.2`, `.20260131101500` and `-01-31-2026`.
fn is_date(suffix: &[u8]) -> bool {
    let numbers: Vec<&str> = numbers(suffix).collect();
    match &numbers[..] {
        [index, rest @ ..] if index.len() < 4 && begins_with_date(rest) => true,
        all => begins_with_date(all),
    }
}

fn begins_with_date(numbers: &[&str]) -> bool {
    let digits = numbers.concat();
    let has_width = numbers
        .first()
        .is_some_and(|first| matches!(first.len(), 2 | 4 | 6 | 8 | 10 | 12 | 14 | 17));
    // A year of two digits proves little, so it needs separators.
    let short_year = numbers
        .first()
        .filter(|first| first.len() == 2)
        .map(|_| "%y%m%d%H");
    has_width
        && digits.get(..DATE_DIGITS).is_some_and(|digits| {
            let mut formats = ["%Y%m%d", "%d%m%Y", "%m%d%Y"].into_iter().chain(short_year);
            formats.any(|format| {
                Date::strptime(format, digits).is_ok_and(|date| (2000..2100).contains(&date.year()))
            })
        })
}

/// The name without a real date and time at its end whose spelling has more than digits and separators: `shop` for
/// `shop-2026-01-31T10-15-00.123-size`. Go's lumberjack and Caddy rotate to such names.
fn without_timestamp(name: &[u8]) -> Option<&[u8]> {
    let before_reason = ROTATION_REASONS
        .iter()
        .find_map(|reason| name.strip_suffix(*reason));
    let dated = before_reason.unwrap_or(name);
    let dated = dated.trim_suffix(b"Z");
    if !dated.last()?.is_ascii_digit() {
        return None;
    }

    let is_in_timestamp = |byte: &&u8| byte.is_ascii_digit() || b".-_:+ Tt".contains(byte);
    let first = dated.len() - dated.iter().rev().take_while(is_in_timestamp).count();
    let start = (first..dated.len()).find(|start| {
        let suffix = &dated[*start..];
        is_separator(&suffix[0])
            && suffix.get(1).is_some_and(u8::is_ascii_digit)
            && is_date_with_time(suffix)
    })?;
    let is_plain = name[start..]
        .iter()
        .all(|byte| byte.is_ascii_digit() || is_separator(byte));
    (!is_plain).then(|| &name[..start])
}

/// Whether a text is a real date and a time. Only the `T` between them may be a letter.
fn is_date_with_time(text: &[u8]) -> bool {
    let digit_count = |text: &[u8]| text.iter().filter(|byte| byte.is_ascii_digit()).count();
    let mut letters = (0..text.len()).filter(|at| text[*at].is_ascii_alphabetic());
    let is_letter_after_date = |at| digit_count(&text[..at]) == DATE_DIGITS;
    letters.all(is_letter_after_date)
        && digit_count(text) >= DATE_DIGITS + 2
        && begins_with_date(&Vec::from_iter(numbers(text)))
}

/// Whether a rotated file has such a timestamp. Older binaries saved it in the stream of its whole name.
pub(crate) fn has_spelled_timestamp(path: &Path) -> bool {
    let plain = without_compressed_extension(file_name(path)).unwrap_or(file_name(path));
    without_timestamp(&plain[..memrchr(b'.', plain).unwrap_or(plain.len())]).is_some()
}

/// The beginning in UTC of the last real date in a file's name that starts with its year.
pub(super) fn day_in_name(path: &Path) -> Option<WallNs> {
    let numbers: Vec<&str> = numbers(file_name(path)).collect();
    let date = (0..numbers.len()).rev().find_map(|start| {
        let has_year = matches!(numbers[start].len(), 4 | 8 | 10 | 12 | 14 | 17);
        let digits = numbers[start..].concat();
        let date = Date::strptime("%Y%m%d", digits.get(..DATE_DIGITS)?).ok()?;
        (has_year && (2000..2100).contains(&date.year())).then_some(date)
    })?;
    let since_epoch = date.duration_since(Date::constant(1970, 1, 1));
    Some(WallNs::ZERO + since_epoch.unsigned_abs())
}

fn is_separator(byte: &u8) -> bool {
    b".-_".contains(byte)
}

/// The files that may have been compressed to `path`, the likeliest first. Empty unless `path` names an archive.
pub(super) fn archived_paths(path: &Path) -> Vec<PathBuf> {
    if !has_compressed_extension(file_name(path)) {
        return Vec::new();
    }
    let mut paths = vec![path.with_extension("")];
    paths.extend(unrotated_paths(path));
    paths
}

pub(super) fn dir_of(path: &Path) -> PathBuf {
    path.parent().unwrap_or(Path::new(".")).to_owned()
}

/// The name of a file. Its path was found in a directory, so it does not end with `/` or `..`.
pub(super) fn file_name(path: &Path) -> &[u8] {
    let path = path.as_os_str().as_encoded_bytes();
    let name_start = memrchr(b'/', path).map_or(0, |slash| slash + 1);
    &path[name_start..]
}

/// Whether rotation usually gives such a name to the log `original`: `app.log.old`, `app-2026-01-31.log` or
/// `app.log.gz` to `app.log`, and `app.log.2.gz` to `app.log.1`. Another program writes to `app-worker.log`.
pub(super) fn is_rotated_name(original: &[u8], name: &[u8]) -> bool {
    if name.starts_with(original) {
        return true;
    }
    let has_same_base = |base| numbered_original(name).any(|other| other == base);
    if numbered_original(original).any(has_same_base) {
        return true;
    }

    let plain = without_compressed_extension(name).unwrap_or(name);
    let digit_count = |name: &[u8]| name.len() - letters(name).len();
    is_copy_name(original, plain, false) && digit_count(plain) > digit_count(original)
}

/// Returns `app.log` for `app.log.gz`, and `None` for a name without such an ending.
fn without_compressed_extension(name: &[u8]) -> Option<&[u8]> {
    memrchr(b'.', name)
        .filter(|_| has_compressed_extension(name))
        .map(|start| &name[..start])
}

/// The names from which rotation may have made this one by appending a number, a date or a time, an ending such as `.gz`, or
/// both: `app.log` and `app.log.1` for `app.log.1.gz`.
pub(super) fn numbered_original(name: &[u8]) -> impl Iterator<Item = &[u8]> {
    let decompressed = without_compressed_extension(name);
    let plain = decompressed.unwrap_or(name);

    let number_length = plain
        .iter()
        .rev()
        .take_while(|byte| byte.is_ascii_digit() || is_separator(byte))
        .count();
    let ends_with_digit = plain.last().is_some_and(u8::is_ascii_digit);
    let numbered = (plain.len() - number_length..plain.len())
        .filter(move |start| ends_with_digit && is_separator(&plain[*start]))
        .map(move |start| &plain[..start]);
    decompressed
        .into_iter()
        .chain(without_timestamp(plain))
        .chain(numbered)
}

/// Whether rotation may give the name `copy` to a copy of `original`: something is added to it, as in
/// `app.log.1` or `app-2026-01-31.log`. Names that differ in numbers alone are those of two files.
pub(super) fn is_copy_name(original: &[u8], copy: &[u8], is_compressed: bool) -> bool {
    if is_compressed && !has_compressed_extension(original) {
        return true;
    }
    if copy.len() <= original.len() {
        return false;
    }

    let has_number = original.iter().any(u8::is_ascii_digit);
    if has_number && letters(original) == letters(copy) {
        return false;
    }
    let common_length = |pairs: &mut dyn Iterator<Item = (&u8, &u8)>| {
        pairs.take_while(|(one, other)| one == other).count()
    };
    let same_beginning = common_length(&mut original.iter().zip(copy));
    let same_end = common_length(&mut original.iter().rev().zip(copy.iter().rev()));
    same_beginning + same_end >= original.len()
}

/// A name without its digits.
pub(super) fn letters(name: &[u8]) -> Vec<u8> {
    name.iter()
        .filter(|byte| !byte.is_ascii_digit())
        .copied()
        .collect()
}

/// Whether `archive` has the name and the time that compressing `original` would give it.
pub(super) fn may_be_archive_of(original: &Found, archive: &Found) -> bool {
    let name = file_name(&archive.path);
    // After `copytruncate`, logrotate gives the archive the time of the log, which is older than the copy.
    let is_made_later = archive.path.with_extension("") == original.path
        && archive.stat.changed_at >= original.stat.modified_at;
    (is_made_later || archive.stat.modified_at >= original.stat.modified_at)
        && archive.path.parent() == original.path.parent()
        && has_compressed_extension(name)
        && is_rotated_name(file_name(&original.path), name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_of_rotated_copies_are_recognised() {
        let copies = [
            ("app.log", "app.log.1"),
            ("app.log", "app.log-20260131"),
            ("app.log", "app-2026-01-31.log"),
            ("app.log", "app.1.log"),
            ("app.log", "app.log.old"),
            ("0.log", "0.log.20260131-101500"),
            ("app.log.1", "app.log.1.bak"),
        ];
        for (original, copy) in copies {
            assert!(
                is_copy_name(original.as_bytes(), copy.as_bytes(), false),
                "{copy}"
            );
        }
        let others = [
            ("report-1.txt", "report-2.txt"),
            ("report-1.txt", "report-12.txt"),
            ("report-2026-01-30.txt", "report-2026-01-31.txt"),
            ("app.log", "web.log"),
            ("app.log.1", "app.log"),
        ];
        for (original, other) in others {
            assert!(
                !is_copy_name(original.as_bytes(), other.as_bytes(), false),
                "{other}"
            );
        }
    }

    #[test]
    fn the_original_name_is_found_without_numbers_and_extensions() {
        for (name, expected) in [
            ("app.log.1", &["app.log"][..]),
            ("app.log.2.xz", &["app.log.2", "app.log"]),
            ("app.log-2026-01", &["app.log", "app.log-2026"]),
            ("app-1.log", &[]),
            ("app.log.errors", &[]),
        ] {
            let names = numbered_original(name.as_bytes()).map(String::from_utf8_lossy);
            assert_eq!(names.collect::<Vec<_>>(), expected, "{name}");
        }
    }

    #[test]
    fn only_a_date_or_the_index_of_an_archive_leads_to_another_log() {
        let existing = ["/web.log", "/web-2.log", "/web-2026-01-31.log"].map(PathBuf::from);
        for (name, expected) in [
            ("/web-2026-01-31.log.gz", "/web.log"),
            ("/web.20260131101500.log", "/web.log"),
            ("/web-01-31-2026-3.log", "/web.log"),
            ("/web-1.log.gz", "/web.log"),
            ("/web-2.log.gz", "/web-2.log"),
            ("/web-2026-01-31T10-15-00.123.log.gz", "/web.log"),
            ("/web-2026-01-31T10-15-00.123-size.log", "/web.log"),
            ("/web-2026-01-31-10-15-00-time.log.zst", "/web.log"),
            ("/web.2026-01-31T10:15:00+01:00.log", "/web.log"),
            ("/web_20260131T101500Z.log", "/web.log"),
            ("/web-2026-01-31 10.15.00.log", "/web.log"),
            ("/web-2026-01-31T10.log", "/web.log"),
            ("/web-2-2026-01-31T10-15-00.123.log", "/web-2.log"),
            ("/web-2026-01-31-audit.log", ""),
            ("/web-2026-01-31-size.log", ""),
            ("/web-2026-01-31-t3.log", ""),
            ("/web-2026-13-45T10-15-00.log", ""),
            ("/web-2026-01-31T10-15-00-audit.log", ""),
            ("/web-73920458.log", ""),
            ("/web-73920458.log.gz", ""),
            ("/web-20261345.log", ""),
            ("/web-73920458-2026-01-31.log", ""),
            ("/web-10.244.117.23.log", ""),
        ] {
            let found = unrotated_paths(Path::new(name))
                .into_iter()
                .find(|it| existing.contains(it));
            assert_eq!(found.unwrap_or_default(), Path::new(expected), "{name}");
        }
    }

    #[test]
    fn a_compressed_copy_may_have_another_number_or_suffix() {
        assert!(is_copy_name(b"app.log.1", b"app.log.2.gz", true));
        assert!(is_copy_name(b"@4000000069f0.u", b"@4000000069f0.s", true));
        assert!(!is_copy_name(b"report-1.gz", b"report-2.gz", true));
    }
}

#[test]
fn an_archive_may_have_an_older_time_than_its_original_if_it_was_made_later() {
    use crate::disk::Stat;

    let found = |path: &str, modified_at, changed_at| Found {
        path: path.into(),
        stat: Stat {
            modified_at: WallNs::new(modified_at),
            changed_at: WallNs::new(changed_at),
            ..Stat::default()
        },
        stream: "web".into(),
        dir: "web".into(),
    };
    let copy = found("/logs/a.log.1", 20, 20);
    assert!(may_be_archive_of(&copy, &found("/logs/a.log.1.gz", 10, 30)));
    assert!(!may_be_archive_of(
        &copy,
        &found("/logs/a.log.1.gz", 10, 15)
    ));
    assert!(!may_be_archive_of(
        &copy,
        &found("/logs/a.log.2.gz", 10, 30)
    ));
}
