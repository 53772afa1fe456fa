//! Rewrites a Docker image so that equal content gives equal bytes.
//!
//! An image that `docker save` prints has the time of the build in it, and the name of the container in which each
//! step ran. The image is the same without them. `docker load` reads the result, of any version of Docker.

use std::collections::BTreeMap;
use std::io::Read;

use anyhow::{Context, Result};
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use super::append;
use crate::checksum::sha256;
use crate::target::Target;

/// Members of an image's configuration that are needed to run it.
const NEEDED_MEMBERS: [&str; 3] = ["config", "os", "rootfs"];

/// The archive of an image for this architecture. `docker load` gives the image all these names. All files have the
/// same timestamp.
pub(super) fn reproducible(
    saved: &[u8],
    names: &[String],
    target: &Target,
    created: u64,
) -> Result<Vec<u8>> {
    let files = read_files(saved)?;
    let file = |path: &str| {
        files
            .get(path)
            .with_context(|| format!("the image archive has no file {path}"))
    };
    let manifest: Value = serde_json::from_slice(file("manifest.json")?)?;
    let image = &manifest[0];
    let path_of_config = image["Config"]
        .as_str()
        .context("the image's manifest.json has no `Config`")?;
    let mut config: Value = serde_json::from_slice(file(path_of_config)?)?;

    let mut archive = tar::Builder::new(Vec::new());
    let mut layers = Vec::new();
    let mut digests = Vec::new();
    for path in image["Layers"]
        .as_array()
        .context("the image's manifest.json has no `Layers`")?
    {
        let layer = with_time(file(path.as_str().unwrap_or_default())?, created)?;
        let digest = sha256(&layer);
        let path = format!("{digest}.tar");
        append(&mut archive, &path, &layer, 0o644, created)?;
        layers.push(path);
        digests.push(format!("sha256:{digest}"));
    }

    let members = config
        .as_object_mut()
        .context("the image's configuration is not a JSON object")?;
    members.retain(|member, _| NEEDED_MEMBERS.contains(&member.as_str()));
    // The parent image of the last build step. Its ID differs in each build.
    if let Some(config) = members.get_mut("config").and_then(Value::as_object_mut) {
        config.remove("Image");
        config.remove("Hostname");
    }
    config["rootfs"]["diff_ids"] = json!(digests);
    config["architecture"] = json!(target.docker_arch);
    config["created"] = json!(time(created));
    // Registries such as Quay reject an image without a history entry for each layer.
    let step = json!({"created": time(created), "created_by": "cargo xtask release"});
    config["history"] = json!(vec![step; layers.len()]);
    let config = serde_json::to_vec(&config)?;
    let path_of_config = format!("{}.json", sha256(&config));
    append(&mut archive, &path_of_config, &config, 0o644, created)?;

    let manifest = json!([{"Config": path_of_config, "RepoTags": names, "Layers": layers}]);
    append(
        &mut archive,
        "manifest.json",
        &serde_json::to_vec(&manifest)?,
        0o644,
        created,
    )?;
    Ok(archive.into_inner()?)
}

/// The files of an archive, by their paths.
fn read_files(archive: &[u8]) -> Result<BTreeMap<String, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        if entry.header().entry_type().is_file() {
            let path = entry.path()?.to_string_lossy().into_owned();
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            files.insert(path, content);
        }
    }
    Ok(files)
}

/// A layer, whose files all get this time.
fn with_time(layer: &[u8], time: u64) -> Result<Vec<u8>> {
    // Some versions of Docker compress layers.
    let mut unpacked = Vec::new();
    if layer.starts_with(&[0x1f, 0x8b]) {
        GzDecoder::new(layer).read_to_end(&mut unpacked)?;
    } else {
        unpacked.extend_from_slice(layer);
    }

    let mut archive = tar::Builder::new(Vec::new());
    for entry in tar::Archive::new(&unpacked[..]).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let mut header = entry.header().clone();
        header.set_mtime(time);
        archive.append_data(&mut header, path, &mut entry)?;
    }
    Ok(archive.into_inner()?)
}

/// Seconds since the epoch as `2026-01-31T12:00:00Z`.
fn time(seconds: u64) -> String {
    i64::try_from(seconds)
        .ok()
        .and_then(|it| jiff::Timestamp::from_second(it).ok())
        .unwrap_or_default()
        .to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TARGET: Target = Target {
        arch: "aarch64",
        docker_arch: "arm64",
    };

    /// An image as `docker save` prints it, from a build at this time.
    fn saved(built: u64) -> Vec<u8> {
        let mut layer = tar::Builder::new(Vec::new());
        append(&mut layer, "program", b"content", 0o755, built).unwrap();
        let layer = layer.into_inner().unwrap();
        let config = json!({
            "architecture": "amd64",
            "container": format!("container-{built}"),
            "created": time(built),
            "config": {"Entrypoint": ["/program"], "Image": format!("sha256:{built}")},
            "history": [{"created": time(built)}],
            "os": "linux",
            "rootfs": {"type": "layers", "diff_ids": [sha256(&layer)]},
        });
        let manifest =
            json!([{"Config": "c.json", "RepoTags": ["a:1"], "Layers": ["l/layer.tar"]}]);

        let mut archive = tar::Builder::new(Vec::new());
        append(&mut archive, "l/layer.tar", &layer, 0o644, built).unwrap();
        for (path, value) in [("c.json", config), ("manifest.json", manifest)] {
            append(
                &mut archive,
                path,
                value.to_string().as_bytes(),
                0o644,
                built,
            )
            .unwrap();
        }
        archive.into_inner().unwrap()
    }

    #[test]
    fn two_builds_give_equal_images() {
        let names = ["a:1".to_owned(), "example.com/a:1".to_owned()];
        let first = reproducible(&saved(1_000), &names, &TARGET, 500).unwrap();
        let second = reproducible(&saved(2_000), &names, &TARGET, 500).unwrap();
        assert!(first == second);

        let files = read_files(&first).unwrap();
        let manifest: Value = serde_json::from_slice(&files["manifest.json"]).unwrap();
        assert_eq!(manifest[0]["RepoTags"], json!(names));
        let config = &files[manifest[0]["Config"].as_str().unwrap()];
        let config: Value = serde_json::from_slice(config).unwrap();
        assert_eq!(config["architecture"], "arm64");
        assert_eq!(
            config["history"],
            json!([{"created": "1970-01-01T00:08:20Z", "created_by": "cargo xtask release"}])
        );
        assert_eq!(config["config"]["Entrypoint"], json!(["/program"]));
        let layer = &files[manifest[0]["Layers"][0].as_str().unwrap()];
        assert_eq!(
            config["rootfs"]["diff_ids"][0],
            format!("sha256:{}", sha256(layer))
        );
        assert_eq!(read_files(layer).unwrap()["program"], b"content");
    }
}
