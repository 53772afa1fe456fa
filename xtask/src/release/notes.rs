//! Writes the notes of a release: how to use its files, and its part of the changelog.

use std::fs;

use anyhow::{Context, Result};

/// The notes for a version. `registry` is where its images are published.
pub(super) fn of_version(version: &str, registry: Option<&str>) -> Result<String> {
    let changelog = fs::read_to_string(e2e::root().join("CHANGELOG.md"))?;
    let changes = part_of(&super::recipes::as_released(&changelog, registry)?, version)
        .with_context(|| format!("CHANGELOG.md has no section `## {version}`"))?;
    Ok(format!("{}\n{changes}", how_to_use(version, registry)))
}

fn how_to_use(version: &str, registry: Option<&str>) -> String {
    let prefix = registry.map_or_else(String::new, |registry| format!("{registry}/"));
    format!(
        "\
## Try it

```sh
docker run --rm -d --name leader --network host {prefix}leader-elector:{version} --id a --peers a=localhost:4041
curl --retry 10 --retry-all-errors --silent -X POST localhost:4040/becomeLeader
```

The files of this release:

- `recipes-{version}.tar.gz`: compose files and Kubernetes manifests that name the images of this release. Unpack \
them and start with the README of a recipe, or extend the fragments in `compose/sidecars/`.
- `IMAGE-{version}-linux-MACHINE.tar.gz`: the standalone binary, its manual and the licences.
- `IMAGE-{version}-image-MACHINE.tar.gz`: the image for `docker load`, for hosts without access to a registry.
- `IMAGE-{version}-libraries-MACHINE.cdx.json`: the libraries in the binary, as a CycloneDX list.
- `SHA256SUMS`: checksums for `sha256sum --check SHA256SUMS`. Add `--ignore-missing` if you have only some files.
"
    )
}

/// Everything from the heading of a version to that of the next one.
fn part_of(changelog: &str, version: &str) -> Option<String> {
    let mut notes = String::new();
    let mut is_within = false;
    for line in changelog.lines() {
        if let Some(heading) = line.strip_prefix("## ") {
            let names_version = heading.starts_with(|first: char| first.is_ascii_digit());
            let first_word = heading.split(' ').next();
            is_within = match names_version {
                true => first_word == Some(version),
                false => is_within,
            };
        }
        if is_within {
            notes.push_str(line);
            notes.push('\n');
        }
    }
    (!notes.is_empty()).then_some(notes)
}

#[cfg(test)]
mod tests {
    use super::part_of;

    #[test]
    fn notes_end_at_the_next_version() {
        let changelog =
            "# Changelog\n\n## 0.2.0\n\nNew.\n\n## Upgrade\n\nStop it.\n\n## 0.1.0\n\nFirst.\n";
        let notes = part_of(changelog, "0.2.0").unwrap();
        assert_eq!(notes, "## 0.2.0\n\nNew.\n\n## Upgrade\n\nStop it.\n\n");
        assert_eq!(part_of(changelog, "0.1.0").unwrap(), "## 0.1.0\n\nFirst.\n");
        assert_eq!(part_of(changelog, "0.1"), None);
    }
}
