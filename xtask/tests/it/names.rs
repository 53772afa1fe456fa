//! Directory, crate, binary, image, Dockerfile suffix, compose service and manifest have one name.

use crate::{files, images, read, recipes};

#[test]
fn every_crate_is_named_after_its_directory() {
    for path in files() {
        let Some(dir) = path.strip_suffix("/Cargo.toml") else {
            continue;
        };
        let name = dir.rsplit('/').next().expect("a directory");
        // Fuzz targets are a crate in the directory of the crate that they test.
        if name != "fuzz" {
            assert!(
                read(&path).contains(&format!("\nname = \"{name}\"\n")),
                "{path}"
            );
        }
    }
}

#[test]
fn every_dockerfile_has_an_image() {
    let files = files();
    let named: Vec<&str> = files
        .iter()
        .filter_map(|path| path.strip_prefix("Dockerfile."))
        .filter(|name| !name.starts_with("build"))
        .collect();
    assert_eq!(named, images());
}

#[test]
fn dockerfiles_are_alike_but_for_the_name() {
    let build = read("Dockerfile.build");
    let rust_image = build
        .lines()
        .find(|it| it.starts_with("ARG RUST_IMAGE="))
        .expect("a Rust image in Dockerfile.build");

    // Equal instructions give a layer that all builds share.
    let smallest = read("Dockerfile.container-init");
    let shared =
        &smallest[smallest.find("FROM ${RUST_IMAGE}").unwrap()..smallest.rfind("RUN ").unwrap()];
    assert!(shared.contains("RUN "));

    for image in images() {
        let text = read(&format!("Dockerfile.{image}"));
        assert!(text.contains(shared), "Dockerfile.{image} lacks:\n{shared}");
        assert!(text.starts_with("# HOW TO USE THIS CONTAINER\n"), "{image}");
        let health = format!("CMD [\"/{image}\", \"healthcheck\"]");
        for line in [
            rust_image.to_owned(),
            "FROM scratch AS settings".to_owned(),
            format!(" && mv dist/images/{image} /image \\"),
            "USER 65532:65532".to_owned(),
            format!("ENTRYPOINT [\"/{image}\"]"),
            format!("HEALTHCHECK --interval=5s --timeout=3s --retries=3 {health}"),
        ] {
            assert!(
                text.lines().any(|it| it == line),
                "Dockerfile.{image} lacks: {line}"
            );
        }
        for word in ["# syntax", "--chmod", "--mount"] {
            assert!(!text.contains(word), "Dockerfile.{image} has {word}");
        }
        // The legacy builder runs all stages up to its target, and `cargo xtask images` must not need the Rust image.
        let stages: Vec<&str> = text.lines().filter(|it| it.starts_with("FROM ")).collect();
        let last_stages = [
            "FROM settings AS prebuilt",
            "FROM ${RUST_IMAGE} AS build",
            "FROM settings",
        ];
        assert!(stages.ends_with(&last_stages), "{image}: {stages:?}");
    }
}

#[test]
fn every_image_has_a_recipe_and_a_row_in_the_readme() {
    let readme = read("README.md");
    for image in images() {
        // If each instance of an application has a sidecar, the services are numbered.
        let services = [format!("\n  {image}:\n"), format!("\n  {image}-0:\n")];
        let shown = recipes().iter().any(|recipe| {
            let text = read(&format!("compose/{recipe}.yml"));
            services.iter().any(|service| text.contains(service))
        });
        assert!(shown, "no recipe has a service {image}");
        assert!(
            readme.contains(&format!("[`{image}`](images/{image}/README.md)")),
            "{image}"
        );
        read(&format!("images/{image}/README.md"));
    }
}

/// Recipes for which there are no manifests: in Kubernetes, an operator runs the Redis Cluster.
const ONLY_COMPOSE: [&str; 1] = ["workqueue-redis"];

#[test]
fn compose_and_kubernetes_have_the_same_recipes() {
    let mut manifests: Vec<String> = files()
        .iter()
        .filter_map(|path| path.strip_prefix("kubernetes/")?.split_once('/'))
        .map(|(recipe, _)| recipe.to_owned())
        .filter(|dir| !["bases", "components", "helm", "policies"].contains(&dir.as_str()))
        .collect();
    manifests.sort();
    manifests.dedup();
    let mut recipes = recipes();
    recipes.retain(|recipe| !ONLY_COMPOSE.contains(&recipe.as_str()));
    assert_eq!(manifests, recipes);
}
