//! Identifies the inputs of `make` by name and content. A cache in the state directory spares reading unchanged files.

use std::collections::HashMap;
use std::path::Path;

use anyhow::{Context, Result};
use queue::name::hash;

use crate::cli::inputs::{Input, Origin};
use crate::inputs::digest_cache::DigestCache;
use crate::side_files;

/// Replaces the ids and sources of the inputs by ones that are the same in every checkout.
pub(super) fn identify(files: &mut [Input], state: &Path) -> Result<()> {
    let total = files.len();
    let mut cache = DigestCache::load(state.join(side_files::INPUT_FINGERPRINTS));
    let mut occurrences: HashMap<u64, u64> = HashMap::with_capacity(total);
    let mut progress = management::progress::Progress::new("inputs compared", total);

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

        let digest = cache.digest(path, stamp).with_context(|| {
            format!("nothing was run, because {} cannot be read", path.display())
        })?;
        input.id = digest.id(&input.name, &occurrence.to_string());
        if cache.has_read() {
            progress.reach(index + 1, total);
        }
    }
    cache.save()
}
