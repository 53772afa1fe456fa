//! Packs the recipes for a release, in which they name the published images.
//!
//! The files of the repository name local images, such as `leader-elector:0.1.0`, because each copy of the repository
//! publishes its images in another place.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::{VERSION, append};
use crate::process::{chosen_images, command};

/// The files and directories in the archive. The fragments, the manifests and the alerts refer to pages of the manual,
/// which link to each other, and the configuration files of the recipes refer to their schemas.
const PATHS: [&str; 12] = [
    "compose",
    "kubernetes",
    "monitoring",
    "schemas",
    "docs",
    "images/*/README.md",
    "tests/README.md",
    "bench/results.md",
    "README.md",
    "CHANGELOG.md",
    "CONTRIBUTING.md",
    "SECURITY.md",
];

/// An archive with the recipes, the alerts and the manual. With a registry, `docker compose up` pulls the images from
/// there.
pub(super) fn archive(registry: Option<&str>, modified: u64) -> Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, bytes) in files(&PATHS, registry)? {
        let name = format!("container-patterns-{VERSION}/{path}");
        append(&mut archive, &name, &bytes, 0o644, modified)?;
    }
    Ok(archive.into_inner()?)
}

/// The path and the content of each tracked file below `paths`, with the registry before the names of our images.
pub(crate) fn files(paths: &[&str], registry: Option<&str>) -> Result<Vec<(String, Vec<u8>)>> {
    let mut list = command("git", &["ls-files", "-z"]);
    list.args(paths);
    let output = list
        .output()
        .context("cannot start git to list the recipes")?;
    ensure!(
        output.status.success(),
        "`git ls-files` cannot list the recipes; run this in a clone of the repository"
    );
    let paths = String::from_utf8(output.stdout).context("the name of a recipe is not UTF-8")?;

    let mut files = Vec::new();
    for path in paths.split_terminator('\0') {
        let bytes =
            fs::read(e2e::root().join(path)).with_context(|| format!("cannot read {path}"))?;
        let bytes = match String::from_utf8(bytes) {
            Ok(text) => as_released(&text, registry)?.into_bytes(),
            // Screenshots are not text.
            Err(error) => error.into_bytes(),
        };
        files.push((path.to_owned(), bytes));
    }
    Ok(files)
}

/// Puts the registry before the name of each of our images: `leader-elector:0.1.0` becomes
/// `registry.example.com/team/leader-elector:0.1.0`.
pub(super) fn with_published_names(text: &str, registry: Option<&str>) -> Result<String> {
    let Some(registry) = registry else {
        return Ok(text.to_owned());
    };
    let mut text = text.replace("oci://REGISTRY/", &format!("oci://{registry}/"));
    for image in chosen_images(&[])? {
        let local = format!("{image}:{VERSION}");
        let published = format!("{registry}/{local}");
        text = text
            .replace(&local, &published)
            .replace(&format!("REGISTRY/{published}"), &published)
            .replace(&format!("/{published}"), &format!("/{local}"));
    }
    Ok(text)
}

/// Like [`with_published_names`], and removes the statements that this version is not released.
pub(crate) fn as_released(text: &str, registry: Option<&str>) -> Result<String> {
    let Some(place) = registry else {
        return Ok(text.to_owned());
    };
    let text = text
        .replace(
            &format!("## {VERSION} (not released yet)"),
            &format!("## {VERSION}"),
        )
        .replace(
            &format!("Version {VERSION} is not released, so you build the images yourself."),
            &format!("The images of version {VERSION} are in `{place}`."),
        );
    with_published_names(&text, registry)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_names_its_registry_once_and_does_not_deny_itself() {
        testing::needs::program("git");
        for (path, bytes) in files(&PATHS, Some("own.example/team")).unwrap() {
            let text = String::from_utf8_lossy(&bytes).replace("oci://", "");
            for wrong in [
                "/own.example",
                " REGISTRY/",
                "0 is not released",
                "not released yet",
            ] {
                assert!(!text.contains(wrong), "{path} has {wrong}");
            }
        }
    }

    #[test]
    fn the_archive_has_every_page_of_the_manual() {
        testing::needs::program("git");
        let bytes = archive(None, 0).unwrap();
        let dir = tempfile::tempdir().unwrap();
        tar::Archive::new(&bytes[..]).unpack(&dir).unwrap();
        let docs = dir
            .path()
            .join(format!("container-patterns-{VERSION}/docs"));

        let contents = fs::read_to_string(docs.join("README.md")).unwrap();
        for link in contents.split("](").skip(1) {
            let (page, _) = link.split_once(')').unwrap();
            assert!(docs.join(page).is_file(), "{page}");
        }
    }

    #[test]
    fn only_our_images_get_the_registry() {
        let text = format!("image: ${{A:-log-sidecar:{VERSION}}}\nimage: redis:7.2\n");
        let published = with_published_names(&text, Some("example.com/team")).unwrap();
        assert_eq!(
            published,
            format!("image: ${{A:-example.com/team/log-sidecar:{VERSION}}}\nimage: redis:7.2\n")
        );
        assert_eq!(with_published_names(&text, None).unwrap(), text);
    }
}
