//! Rejects an invalid release before anything is built or pushed, because a push cannot be undone.

use anyhow::{Result, bail, ensure};

use super::{Args, VERSION};
use crate::process::{output_of, revision, succeeds};
use crate::{dist, release_check};

pub(super) fn before_building(args: &Args) -> Result<()> {
    if let Some(tag) = &args.tag {
        tag_names_version(tag, VERSION)?;
        tag_names_this_commit(tag)?;
    }
    if let Some(record) = args.required_record() {
        ensure!(
            args.profile == dist::DIST,
            "a release needs the profile {}; other profiles are for --dry-run and --only-push, without --record",
            dist::DIST
        );
        ensure!(
            !dist::is_commit_overridden(),
            "{} would replace the tested binaries with a new build; unset it",
            dist::COMMIT
        );
        release_check::require_passed(&record)?;
    }
    if args.dry_run || args.only_push {
        return Ok(());
    }

    for program in ["cosign", "gh"] {
        ensure!(
            succeeds(program, &["version"]),
            "{program} is needed after the images are pushed; install it, or use --only-push"
        );
    }
    ensure!(
        !succeeds("gh", &["release", "view", &format!("v{VERSION}")]),
        "the release v{VERSION} already exists, and its images would be overwritten; bump the version in Cargo.toml"
    );
    Ok(())
}

fn tag_names_version(tag: &str, version: &str) -> Result<()> {
    ensure!(
        tag.strip_prefix('v') == Some(version),
        "the tag {tag} does not match the version {version} in Cargo.toml; change the version, or use the tag v{version}"
    );
    Ok(())
}

fn tag_names_this_commit(tag: &str) -> Result<()> {
    let name = format!("refs/tags/{tag}^{{commit}}");
    let Ok(tagged) = output_of("git", &["rev-parse", "--verify", &name]) else {
        bail!("this repository has no tag {tag}; create it with `git tag {tag}`");
    };
    ensure!(
        tagged == revision(),
        "the tag {tag} does not point to the current commit; run `git checkout {tag}`"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::tag_names_version;

    #[test]
    fn only_the_tag_of_the_version_is_accepted() {
        assert!(tag_names_version("v0.1.0", "0.1.0").is_ok());
        assert!(tag_names_version("v0.2.0-rc1", "0.2.0-rc1").is_ok());
        for tag in ["v0.1.1", "v0.1.0-rc1", "v0.1", "0.1.0", "vv0.1.0", ""] {
            assert!(tag_names_version(tag, "0.1.0").is_err(), "{tag}");
        }
    }
}
