//! Identifies the inputs of `make` by name and content. A cache in the state directory spares reading unchanged files.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, BufWriter, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result};
use queue::name::hash;

use crate::cli::inputs::{Input, Origin};
use crate::inputs::walk::Stamp;
use crate::rerun::fingerprint::{Digest, Fingerprint};

/// File with one fingerprint per line.
const CACHE: &str = "fingerprints";
/// The coarsest resolution of file times. Within it, a file can change again and keep its stamp.
const TIME_RESOLUTION: Duration = Duration::from_secs(2);

/// Replaces the ids and sources of the inputs by ones that are the same in every checkout.
pub(super) fn identify(files: &mut [Input], state: &Path) -> Result<()> {
    let total = files.len();
    let cache_path = state.join(CACHE);
    let cache = load(&cache_path);
    let mut fingerprints = Vec::with_capacity(total);
    let mut occurrences: HashMap<u64, u64> = HashMap::with_capacity(total);
    let mut progress = management::Progress::new("inputs compared", total);
    let mut has_read = false;

    for (index, input) in files.iter_mut().enumerate() {
        // Two directories of one call may have files with the same name.
        let occurrence = occurrences.entry(hash(&input.name)).or_default();
        *occurrence += 1;
        input.source = hash(&format!("{occurrence} {}", input.name));
        let (path, stamp) = match &input.origin {
            Origin::File(path, Some(content)) => (path, content.stamp),
            Origin::File(path, None) => anyhow::bail!(
                "nothing was run, because {} is not a regular file",
                path.display()
            ),
            Origin::Row(_) | Origin::Object(..) => continue,
        };

        let cached = cache.get(&stamp).copied();
        let may_be_cached = cached.is_some() || is_settled(path);
        let digest = cached.map_or_else(|| Digest::read(path), Ok);
        let digest = digest.with_context(|| {
            format!("nothing was run, because {} cannot be read", path.display())
        })?;
        fingerprints.extend(may_be_cached.then_some(Fingerprint { stamp, digest }));
        input.id = digest.id(&input.name, &occurrence.to_string());
        has_read |= cached.is_none();
        if has_read {
            progress.reach(index + 1, total);
        }
    }
    if has_read {
        save(&cache_path, &fingerprints)
            .with_context(|| format!("writing {} failed", cache_path.display()))?;
    }
    Ok(())
}

fn is_settled(path: &Path) -> bool {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let limit = now.saturating_sub(TIME_RESOLUTION).as_secs();
    fs::metadata(path).is_ok_and(|metadata| metadata.ctime() < limit.cast_signed())
}

/// A missing or damaged line only causes its file to be read again.
fn load(path: &Path) -> HashMap<Stamp, Digest> {
    let Ok(file) = File::open(path) else {
        return HashMap::new();
    };
    BufReader::new(file)
        .lines()
        .map_while(Result::ok)
        .filter_map(|line| Fingerprint::parse(&line))
        .map(|it| (it.stamp, it.digest))
        .collect()
}

fn save(path: &Path, fingerprints: &[Fingerprint]) -> io::Result<()> {
    let mut file = BufWriter::new(File::create(path)?);
    for fingerprint in fingerprints {
        writeln!(file, "{fingerprint}")?;
    }
    file.flush()
}
