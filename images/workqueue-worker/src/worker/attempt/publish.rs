//! Moves the outputs of a command to the directory `publish`, without replacing files that must stay.
//!
//! Without `replace`, a stage replaces only its own output of the same input. With `replace: true`, it may also replace
//! files that the queue has not written, but two files of one submission must not have the same result: the second one
//! would silently replace the first. So each published file has an attribute that says from which submission and file
//! it came. File systems without attributes cannot detect this.

use std::fs::{self, File as Open};
use std::io::{self, Read};
use std::path::Path;

use anyhow::{Context, Result, bail};
use queue::id::name_before_last_at;
use queue::name::encoded_path;
use queue::{Beat, Digest, Item, PlannedOutput, ask};
use rustix::fs::{CWD, RenameFlags, XattrFlags, getxattr, link, rename, renameat_with, setxattr};
use rustix::io::Errno;

use super::Attempt;
use super::partial::partial_name;
use super::sync_group::Member;
use crate::clock;
use crate::exec::is_not_offered;
use crate::inputs::fingerprint::sha256_of;
use crate::protocol::source::await_held;

/// Attribute of a published file: the name of the submission, a line end, and the name of the submitted file.
const ORIGIN: &str = "user.workqueue-worker.origin";
/// Longest value of the attribute that is read.
const ORIGIN_BYTES_MAX: usize = 4096;
const CHUNK_BYTES: usize = 64 * 1024;

/// Error: an output would overwrite a file that must stay. A retry cannot help.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Conflict(pub(super) String);

/// Fails if there is already another file with the name of an output, which must stay. Returns whether that file has
/// the same content.
pub(super) fn refuse(attempt: &Attempt<'_>, from: &Path, name: &Path, to: &Path) -> Result<bool> {
    if !to.try_exists()? {
        return Ok(false);
    }
    if same_content(from, to)? {
        return Ok(true);
    }
    if is_spared_input(attempt, to) {
        bail!(Conflict(format!(
            "{} is an input of this call, and was not overwritten; publish to another directory or name, leave the file \
         out with --exclude, or add `replace: true` to the stage",
            to.display()
        )));
    }
    if attempt.run.replace
        && let Some(other) = other_input(attempt, to)
    {
        bail!(Conflict(format!(
            "{} is the result of {other}, which belongs to the same submission; give each file a \
             result of its own, for example by {{out}}.jpg instead of {{out.}}.jpg",
            to.display()
        )));
    }
    if may_replace(attempt, to) || (to.is_file() && is_own_output(attempt, name, sha256(to)?)) {
        return Ok(false);
    }
    let owner =
        other_input(attempt, to).map_or_default(|other| format!(", the result of {other},"));
    bail!(Conflict(format!(
        "{}{owner} already exists with different content; add `replace: true` to the stage to replace such \
         files",
        to.display()
    )))
}

/// Whether an output may replace a file. After a crash, the file may come from the attempt that was cut off,
/// unless it is older than the item.
fn may_replace(attempt: &Attempt<'_>, to: &Path) -> bool {
    let is_new = || {
        to.metadata()
            .ok()
            .is_some_and(|it| clock::changed_at(&it) >= attempt.item.created_at)
    };
    let replaces = attempt.run.replace && !attempt.run.write_once;
    (replaces || (attempt.item.crashes > 0 && is_new())) && !is_spared_input(attempt, to)
}

/// Asks the queue whether the existing output `name` is what the same version of the input has published.
pub(super) fn is_own_output(attempt: &Attempt<'_>, name: &Path, digest: Digest) -> bool {
    let Attempt { item, source, .. } = *attempt;
    let beat = ask::Beat(vec![Beat {
        found: Some(PlannedOutput {
            name: encoded_path(name),
            digest,
            unchanged: false,
        }),
        ..Beat::new(item.id.clone(), item.epoch)
    }]);
    await_held(item, source, &beat, source.ask(beat.clone()))
        .is_some_and(|it| it.own.contains(&item.id))
}

fn is_spared_input(attempt: &Attempt<'_>, to: &Path) -> bool {
    attempt.run.spares_inputs && attempt.source.is_input(to)
}

/// Moves an output to the directory of the results, in one step. Returns its encoded path.
/// The new name is on the disk after [`Member::sync_dirs`].
pub(super) fn publish(
    attempt: &Attempt<'_>,
    member: &mut Member,
    from: &Path,
    name: &Path,
    to: &Path,
) -> Result<String> {
    let output = Open::open(from)?;
    note_origin(attempt, from);
    output.sync_all()?;

    let mut moved = move_to_results(attempt, from, name, to);
    let is_on_other_disk =
        |error: &anyhow::Error| error.downcast_ref::<Errno>() == Some(&Errno::XDEV);
    if moved.as_ref().is_err_and(is_on_other_disk) {
        // Readers must not see half of the output.
        let part = to.with_file_name(partial_name(attempt.item));
        moved = copy(attempt, from, &part).and_then(|()| move_to_results(attempt, &part, name, to));
        // The copy was renamed, unless there was an error.
        let _ = fs::remove_file(&part);
    }
    moved?;
    member.add(to);
    Ok(encoded_path(to))
}

fn copy(attempt: &Attempt<'_>, from: &Path, to: &Path) -> Result<()> {
    fs::copy(from, to)?;
    note_origin(attempt, to);
    Ok(Open::open(to)?.sync_all()?)
}

/// Renames an output, and replaces an existing file if that is allowed.
fn move_to_results(attempt: &Attempt<'_>, from: &Path, name: &Path, to: &Path) -> Result<()> {
    let mut result = rename_unless_exists(from, to);
    if result == Err(Errno::EXIST) {
        // Another worker may have published the file since the outputs were checked.
        let has_same_content = refuse(attempt, from, name, to)?;
        if has_same_content && !may_replace(attempt, to) {
            return Ok(());
        }
        result = rename(from, to);
    }
    result.with_context(|| format!("moving an output to {} failed", to.display()))
}

/// Renames a file. Fails with [`Errno::EXIST`] if another file has the new name.
fn rename_unless_exists(from: &Path, to: &Path) -> Result<(), Errno> {
    match renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE) {
        Err(error) if is_not_offered(error) => {}
        result => return result,
    }
    // NFS and gVisor lack that flag. A hard link does not replace a file either.
    match link(from, to) {
        Err(error) if is_not_offered(error) => {}
        Err(error) => return Err(error),
        Ok(()) => {
            // The file is published. Its old name is removed with the attempt at the latest.
            let _ = fs::remove_file(from);
            return Ok(());
        }
    }
    // Without hard links, looking and renaming are two steps.
    match rustix::fs::lstat(to) {
        Ok(_) => Err(Errno::EXIST),
        Err(Errno::NOENT) => rename(from, to),
        Err(error) => Err(error),
    }
}

/// Writes down from which submitted file an output came.
fn note_origin(attempt: &Attempt<'_>, output: &Path) {
    if let Some(origin) = origin(attempt) {
        // Some file systems have no attributes.
        let _ = setxattr(output, ORIGIN, origin.as_bytes(), XattrFlags::empty());
    }
}

/// The submitted file from which a published file came, if that is another one of the same submission.
fn other_input(attempt: &Attempt<'_>, published: &Path) -> Option<String> {
    let own = origin(attempt)?;
    let mut found = [0; ORIGIN_BYTES_MAX];
    let length = getxattr(published, ORIGIN, &mut found).ok()?;
    let found = str::from_utf8(&found[..length]).ok()?;
    let (own_submission, _) = own.split_once('\n')?;
    let (run, input) = found.split_once('\n')?;
    (run == own_submission && found != own).then(|| input.to_owned())
}

/// The value of the attribute [`ORIGIN`]. `run --each` looks after the names of its results itself.
fn origin(attempt: &Attempt<'_>) -> Option<String> {
    let is_needed = attempt.run.inputs.is_none();
    is_needed.then(|| format!("{}\n{}", attempt.item.run, submitted_name(attempt.item)))
}

/// Name of the submitted file from which an item came.
pub(super) fn submitted_name(item: &Item) -> &str {
    name_before_last_at(&item.root)
}

pub(super) fn sha256(path: &Path) -> io::Result<Digest> {
    Ok(hex::encode(sha256_of(Open::open(path)?)?).into())
}

/// Whether two files have the same content.
pub(crate) fn same_content(one: &Path, other: &Path) -> Result<bool> {
    let (mut one, mut other) = (Open::open(one)?, Open::open(other)?);
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }
    let mut chunks = [vec![0; CHUNK_BYTES], vec![0; CHUNK_BYTES]];
    loop {
        let length = one.read(&mut chunks[0])?;
        other.read_exact(&mut chunks[1][..length])?;
        if length == 0 || chunks[0][..length] != chunks[1][..length] {
            return Ok(length == 0);
        }
    }
}
