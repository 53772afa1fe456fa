//! `docs`: writes the tables of documents and the JSON schemas from the code.
//!
//! Each image has a hidden command `docs FILE`. It replaces the text between
//! `<!-- generated:NAME -->` and `<!-- /generated:NAME -->`. A test of every image fails when that
//! text is outdated. `tests/example-image` writes the tables that hold for all images.
//!
//! Unit tests write the schemas and the tables of configuration keys, so that no binary contains them: see the crate
//! `config-docs`.

use anyhow::Result;

use crate::dist;
use crate::process::{all_images, cargo, command, run as run_command};

/// Rewrites all generated tables and schemas.
pub(crate) fn run() -> Result<()> {
    let example = ["run", "--quiet", "--package", "example-image"];
    run_command(cargo(&example).args(["--", "docs", "docs/operate/reference.md"]))?;
    elector_openapi()?;
    let images = all_images()?;
    of_images(&images)?;
    of_configurations(&images)?;
    crate::generated::write()
}

/// Rewrites the schemas and the tables of configuration keys.
fn of_configurations(images: &[String]) -> Result<()> {
    let mut test = cargo(&["test", "--no-fail-fast", "--lib", "--package", "statsd"]);
    for image in images {
        test.args(["--package", image]);
    }
    test.args(["--", "generated_files_are_current"]);
    run_command(test.env("DOCS_WRITE", "1"))
}

/// Rewrites the OpenAPI document of leader-elector. A test generates it, so that the binary needs no code for that.
fn elector_openapi() -> Result<()> {
    let test = [
        "test",
        "--quiet",
        "--package",
        "leader-elector",
        "--lib",
        "api::openapi",
    ];
    run_command(cargo(&test).env("UPDATE_EXPECT", "1"))
}

/// Rewrites the generated tables in the reference pages of these images.
pub(crate) fn of_images(images: &[String]) -> Result<()> {
    dist::build(images, dist::TEST)?;
    for image in images {
        let page = format!("docs/{image}/reference.md");
        let program = e2e::root().join("dist").join(image);
        run_command(&mut command(&program.to_string_lossy(), &["docs", &page]))?;
    }
    Ok(())
}
