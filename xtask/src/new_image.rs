//! `new-image`: creates an image that does nothing yet, with its Dockerfile, README, examples and tests.

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::docs;
use crate::process::all_images;

/// The path and text of each new file. `{name}` and other names in braces are replaced.
const FILES: [(&str, &str); 17] = [
    (
        "docs/{name}/reference.md",
        include_str!("new_image/template/reference.md.txt"),
    ),
    (
        "images/{name}/src/app/work.rs",
        include_str!("new_image/template/work.rs.txt"),
    ),
    (
        "images/{name}/src/config/args.rs",
        include_str!("new_image/template/args.rs.txt"),
    ),
    (
        "images/{name}/Cargo.toml",
        include_str!("new_image/template/Cargo.toml.txt"),
    ),
    (
        "images/{name}/README.md",
        include_str!("new_image/template/README.md.txt"),
    ),
    (
        "images/{name}/src/main.rs",
        include_str!("new_image/template/main.rs.txt"),
    ),
    (
        "images/{name}/src/lib.rs",
        include_str!("new_image/template/lib.rs.txt"),
    ),
    (
        "images/{name}/src/config.rs",
        include_str!("new_image/template/config.rs.txt"),
    ),
    (
        "images/{name}/src/app.rs",
        include_str!("new_image/template/app.rs.txt"),
    ),
    (
        "images/{name}/tests/it/main.rs",
        include_str!("new_image/template/tests.rs.txt"),
    ),
    (
        "images/{name}/tests/it/management.rs",
        include_str!("new_image/template/management.rs.txt"),
    ),
    (
        "Dockerfile.{name}",
        include_str!("new_image/template/Dockerfile.txt"),
    ),
    (
        "compose/{name}.yml",
        include_str!("new_image/template/compose.yml.txt"),
    ),
    (
        "compose/{name}/README.md",
        include_str!("new_image/template/tour.md.txt"),
    ),
    (
        "compose/sidecars/{name}.yml",
        include_str!("new_image/template/fragment.yml.txt"),
    ),
    (
        "kubernetes/{name}/{name}.yaml",
        include_str!("new_image/template/kubernetes.yaml.txt"),
    ),
    (
        "kubernetes/{name}/kustomization.yaml",
        include_str!("new_image/template/kustomization.yaml.txt"),
    ),
];
/// The rows of the image in the table of ports.
const PORT_ROWS: &str = "| {name} | `[::]:{probe}` | Probe | None | No |\n\
                         | {name} | `127.0.0.1:{admin}` | Admin | Token | No |";

/// The end-to-end test that runs the `docker run` lines of the README.
const END_TO_END: &str =
    "\n#[test]\nfn {module}() {\n    lines_of_the_readme(\"{name}\", {probe});\n}\n";
/// The row of the image in the table of the top README.
const README_ROW: &str = "| {about} | [`{name}`](images/{name}/README.md) | |";
/// The entries of the image in the manual's table of contents.
const CONTENTS_LINES: &str = "\
- [{name}](../images/{name}/README.md)
  - [Reference]({name}/reference.md)
  - [Recipe](../compose/{name}/README.md)";
/// Distance between the probe ports of two images.
const PORT_STEP: u16 = 10;

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Name of the image: lower-case words with dashes between them.
    name: String,
    /// Pattern that the image implements, such as sidecar or ambassador.
    #[arg(long, default_value = "sidecar")]
    pattern: String,
    /// What the image does, in one sentence without a full stop.
    #[arg(long, default_value = "Does nothing yet")]
    about: String,
}

/// Writes the new files, and adds the image to the README, the table of contents and the end-to-end tests.
pub(crate) fn run(args: &Args) -> Result<()> {
    let name = &args.name;
    ensure!(
        name.split('-').all(is_lower_case_word),
        "invalid name {name}: use lower-case words with dashes between them"
    );
    ensure!(
        !all_images()?.contains(name),
        "the image {name} exists already"
    );

    let probe = next_port()?;
    let values = [
        ("{name}", name.clone()),
        ("{module}", name.replace('-', "_")),
        ("{VARIABLE}", name.replace('-', "_").to_uppercase()),
        ("{pattern}", args.pattern.clone()),
        ("{about}", args.about.clone()),
        ("{version}", env!("CARGO_PKG_VERSION").to_owned()),
        ("{probe}", probe.to_string()),
        ("{admin}", (probe + 1).to_string()),
    ];
    for (path, text) in FILES {
        write(&fill(path, &values), &fill(text, &values))?;
    }

    let tests = "tests/e2e/tests/containers/images.rs";
    write(tests, &(read(tests)? + &fill(END_TO_END, &values)))?;
    add_after_images("README.md", "](images/", &fill(README_ROW, &values))?;
    let contents = fill(CONTENTS_LINES, &values);
    add_after_images("docs/README.md", "](../images/", &contents)?;
    let ports = fill(PORT_ROWS, &values);
    add_after_images("docs/operate/README.md", "| Admin |", &ports)?;
    docs::of_images(std::slice::from_ref(name))?;
    println!("\nNext: CONTRIBUTING.md, \"Adding an image\"; cargo xtask ci --image {name}");
    Ok(())
}

/// The first free probe port.
fn next_port() -> Result<u16> {
    let mut last = 0;
    for image in all_images()? {
        let path = e2e::root().join("images").join(&image).join("src/lib.rs");
        let text = fs::read_to_string(&path).with_context(|| path.display().to_string())?;
        let port = text
            .lines()
            .find_map(|line| line.trim().strip_prefix("probe_port: "))
            .and_then(|it| it.trim_end_matches(',').parse().ok());
        last = last.max(port.with_context(|| format!("{image} has no probe port"))?);
    }
    Ok(last + PORT_STEP)
}

fn is_lower_case_word(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase())
}

/// Replaces each name in braces by its value.
fn fill(template: &str, values: &[(&str, String)]) -> String {
    let mut text = template.to_owned();
    for (name, value) in values {
        text = text.replace(name, value);
    }
    text
}

/// Reads a file of the workspace.
fn read(path: &str) -> Result<String> {
    fs::read_to_string(e2e::root().join(path)).with_context(|| format!("read {path}"))
}

/// Writes a file of the workspace, and prints its path.
fn write(path: &str, text: &str) -> Result<()> {
    let file = e2e::root().join(path);
    if let Some(dir) = file.parent() {
        fs::create_dir_all(dir).with_context(|| format!("create the directory of {path}"))?;
    }
    fs::write(&file, text).with_context(|| format!("write {path}"))?;
    println!("{path}");
    Ok(())
}

/// Adds lines to the end of the table or list that links to the images in a page.
fn add_after_images(page: &str, link: &str, lines: &str) -> Result<()> {
    let mut text = read(page)?;
    let last_image = text
        .rfind(link)
        .with_context(|| format!("{page} has no list of the images to add the new one to"))?;
    let end = text[last_image..]
        .find("\n\n")
        .map_or(text.trim_end().len(), |offset| last_image + offset);
    text.insert_str(end, &format!("\n{lines}"));
    write(page, &text)
}
