//! Lists the crates of a binary in the format of `cargo auditable`, which scanners such as syft read from the binary.
//!
//! The format is JSON, compressed with zlib, in a section of its own. Writing it here saves every build a further tool.

use std::io::Write;

use anyhow::Result;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use serde_json::json;

use super::crates::Crate;

/// Name of the section in which scanners look for the list.
pub(super) const SECTION: &str = ".dep-v0";

/// The content of the section for the binary of an image.
pub(super) fn section(image: &str, crates: &[Crate]) -> Result<Vec<u8>> {
    let mut packages = Vec::new();
    for package in crates {
        let is_used = |index: &usize| package.uses.contains(&crates[*index].id());
        let dependencies: Vec<usize> = (0..crates.len()).filter(is_used).collect();
        packages.push(json!({
            "name": package.name,
            "version": package.version,
            // deny.toml allows no other sources.
            "source": if package.is_local() { "local" } else { "crates.io" },
            "dependencies": dependencies,
            "root": package.name == image,
        }));
    }

    let mut encoder = ZlibEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(&serde_json::to_vec(&json!({"packages": packages}))?)?;
    Ok(encoder.finish()?)
}
