//! The configuration files of the recipes name their JSON schemas.

use std::path::Path;

use crate::{files, read, root};

/// Beginning of the comment from which editors take the schema of a file.
const COMMENT: &str = "# yaml-language-server: $schema=";

/// Whether a file in the directory of a recipe configures one of our images. Manifests end in `.yaml`.
fn is_configuration(path: &str) -> bool {
    let is_in_recipe = path.starts_with("kubernetes/")
        || path.starts_with("compose/") && path.matches('/').count() > 1;
    let is_for_other_program = path.starts_with("compose/sidecars/")
        || path.ends_with("/compose.yml")
        || path.ends_with("/prometheus.yml");
    is_in_recipe && path.ends_with(".yml") && !is_for_other_program
}

#[test]
fn configuration_files_of_recipes_name_a_schema_that_exists() {
    let mut paths = files();
    paths.retain(|path| is_configuration(path));
    assert!(!paths.is_empty());

    for path in paths {
        let text = read(&path);
        let schema = text
            .lines()
            .next()
            .and_then(|line| line.strip_prefix(COMMENT))
            .unwrap_or_else(|| panic!("{path} must begin with `{COMMENT}PATH`"));
        let dir = Path::new(&path).parent().expect("a directory");
        assert!(
            root().join(dir).join(schema).is_file(),
            "{path}: {schema} does not exist"
        );
    }
}
