//! The images of other projects that the recipes use, and their replacements where they cannot be
//! pulled.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use crate::docker::has_image;

/// Debian release from which the replacements are built.
pub const SUITE: &str = "bookworm";

/// Directory with a Dockerfile for each replacement, which gives it the user, entry point, volumes, stop signal and
/// configuration of the public image.
pub const DOCKERFILES: &str = "tests/e2e/stand-ins";

/// An image of another project. The recipes name it by a variable, whose default is the public
/// image.
pub struct MainContainer {
    /// Name of the variable in the recipes.
    pub variable: &'static str,
    /// The public image, which is used when the variable is not set.
    pub public: &'static str,
    /// Last part of the replacement's name.
    pub name: &'static str,
    /// Debian packages that the replacement needs.
    pub packages: &'static [&'static str],
    /// A program that is not in Debian: the Python package that contains it, and its name.
    pub program: Option<(&'static str, &'static str)>,
}

/// The only image of another project that the first example needs.
pub const PYTHON: MainContainer = MainContainer {
    variable: "PYTHON_IMAGE",
    public: "python:3.12-slim",
    name: "python",
    packages: &["python3-minimal", "libpython3-stdlib"],
    program: None,
};

/// All images of other projects in the recipes.
pub const ALL: [MainContainer; 7] = [
    MainContainer {
        variable: "JDK_IMAGE",
        public: "eclipse-temurin:17-jdk",
        name: "jdk",
        packages: &["openjdk-17-jdk-headless"],
        program: None,
    },
    MainContainer {
        variable: "MEMCACHED_IMAGE",
        public: "memcached:1.6",
        name: "memcached",
        packages: &["memcached"],
        program: None,
    },
    MainContainer {
        variable: "NGINX_IMAGE",
        public: "nginx:1.27",
        name: "nginx",
        packages: &["nginx", "curl"],
        program: None,
    },
    MainContainer {
        variable: "PROMETHEUS_IMAGE",
        public: "prom/prometheus:v3.14.0",
        name: "prometheus",
        packages: &["prometheus", "busybox"],
        program: None,
    },
    PYTHON,
    MainContainer {
        variable: "REDIS_IMAGE",
        public: "redis:7.2",
        name: "redis",
        packages: &["redis-server"],
        program: None,
    },
    MainContainer {
        variable: "SEAWEEDFS_IMAGE",
        public: "chrislusf/seaweedfs:4.48",
        name: "seaweedfs",
        packages: &["busybox"],
        program: Some((testing::seaweed::PACKAGE, "weed")),
    },
];

/// The variables to set for a recipe, with their values: one for each replacement that was built
/// and whose public image is missing.
///
/// Variables that are already set in the environment are left out.
#[must_use]
pub fn variables() -> Vec<(&'static str, String)> {
    // Each lookup costs two `docker` processes per image.
    static VARIABLES: OnceLock<Vec<(&str, String)>> = OnceLock::new();
    VARIABLES.get_or_init(ask_for_variables).clone()
}

fn ask_for_variables() -> Vec<(&'static str, String)> {
    let mut variables = Vec::new();
    for container in &ALL {
        let is_set = std::env::var_os(container.variable).is_some();
        let stand_in = container.stand_in();
        if !is_set && !has_image(container.public) && has_image(&stand_in) {
            variables.push((container.variable, stand_in));
        }
    }
    variables
}

/// The tag of all replacements. They share one file system, so the tag changes with the packages or
/// the files of any of them.
fn edition() -> String {
    let packages = ALL
        .iter()
        .flat_map(|it| it.packages.iter().copied().chain(it.program.map(|it| it.0)));
    let entries = std::fs::read_dir(crate::root().join(DOCKERFILES))
        .into_iter()
        .flatten()
        .flatten();
    let files: BTreeSet<Vec<u8>> = entries
        .filter_map(|entry| std::fs::read(entry.path()).ok())
        .collect();
    // FNV-1a. The hash of the standard library may change with the compiler.
    let hash = packages
        .flat_map(|it| it.bytes())
        .chain(files.into_iter().flatten())
        .fold(0x811c_9dc5_u32, |hash, byte| {
            (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
        });
    format!("{SUITE}-{hash:08x}")
}

// === impl MainContainer ===

impl MainContainer {
    /// Name of the locally built image that replaces the public one.
    #[must_use]
    pub fn stand_in(&self) -> String {
        format!("stand-in/{}:{}", self.name, edition())
    }
}

#[cfg(test)]
mod tests {
    use super::ALL;

    #[test]
    fn the_recipes_name_the_seaweedfs_that_the_tests_run() {
        let (_, version) = testing::seaweed::PACKAGE.split_once("==").unwrap();
        let public = format!("chrislusf/seaweedfs:{version}");
        assert!(ALL.iter().any(|it| it.public == public));
        for recipe in ["compose/log-saver.yml", "kubernetes/log-saver/store.yaml"] {
            let text = std::fs::read_to_string(crate::root().join(recipe)).unwrap();
            assert!(text.contains(&public), "{recipe} does not name {public}");
        }
    }
}
