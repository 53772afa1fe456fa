//! Files that are left out though a pattern matches them: `*.gz`, `archive/`, `/logs/debug*.log`, or all of a
//! namespace, a pod or a container.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::{Arc, LazyLock};

use parking_lot::Mutex;
use regex::bytes::Regex;
use serde::Deserialize;

use super::{Captures, InvalidPattern, add_name, hint};

/// The namespace, pod, container and so on that a log belongs to, by the name of its kind.
type Owners = BTreeMap<&'static str, String>;

/// Names of containers and their images, by the paths of their directories.
type Containers = Mutex<BTreeMap<Vec<u8>, Owners>>;

/// The file in a container's directory in which Docker records the container's name, image and labels.
const CONFIG_OF_CONTAINER: &str = "config.v2.json";
/// Number of containers whose names are remembered.
const CACHED_CONTAINERS_MAX: usize = 4096;

/// Keys of other programs for namespaces, pods and containers. Users of these programs write them here too.
const OWNERS: [&str; 7] = [
    "kube_namespace",
    "namespace",
    "pod",
    "container",
    "name",
    "image",
    "service",
];

/// The container label that names each kind of owner.
const OWNER_LABELS: [(&str, &str); 4] = [
    ("container", "io.kubernetes.container.name"),
    ("pod", "io.kubernetes.pod.name"),
    ("namespace", "io.kubernetes.pod.namespace"),
    ("service", "com.docker.compose.service"),
];

/// Matches the name of a rotated file, such as `debug.log.1` or `debug.log-20261222.gz`, and captures the
/// original name.
static ROTATED: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"(?s-u)^(.+\.[A-Za-z]+?)(?:[.-][0-9][0-9._T-]*)?(?:\.(?:gz|zst|old|bak))?$")
        .expect("a constant pattern, which the tests use")
});

/// The rules that exclude files from one entry of `logs`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Exclude {
    rules: Vec<Rule>,
    /// A cache of the containers' names if the logs are in Docker's container directories, otherwise `None`.
    docker: Option<Arc<Containers>>,
}

#[derive(Clone, Debug)]
enum Rule {
    /// A path below the directory of the logs.
    Path(Regex),
    /// The name of a file, of a directory, or of the log's namespace, pod or container.
    Name(Regex),
    /// A value of a name in braces, such as `namespace`.
    Value(String, Regex),
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Container {
    name: String,
    config: ContainerConfig,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct ContainerConfig {
    image: String,
    labels: BTreeMap<String, String>,
}

// === impl Exclude ===

impl Exclude {
    /// Creates an empty set of rules for logs in the directories of Docker's containers.
    #[must_use]
    pub(crate) fn for_docker() -> Self {
        Self {
            rules: Vec::new(),
            docker: Some(Arc::default()),
        }
    }

    /// Excludes the files or directories that a pattern matches. `base` is the directory that contains the logs.
    ///
    /// # Errors
    /// The pattern is invalid. The error describes the expected value.
    pub(crate) fn add_files(&mut self, text: &str, base: &Path) -> Result<(), InvalidPattern> {
        let looks_like_regex = text.starts_with('^') || text.ends_with('$') || text.contains(r"\.");
        if looks_like_regex || text.is_empty() {
            return Err(InvalidPattern(
                "a pattern as in a shell, such as *.gz or /logs/debug*.log".to_owned(),
            ));
        }
        // Datadog writes `kube_namespace:kube-system`.
        if let Some((kind, name)) = text.split_once(':')
            && OWNERS.contains(&kind)
        {
            let kind = kind.trim_start_matches("kube_");
            return Err(InvalidPattern(format!(
                "a mapping for names: {{{kind}: {name}}}"
            )));
        }

        let text = text.trim_end_matches('/');
        let text = text.trim_suffix("/**");
        if !text.contains('/') {
            self.rules.push(Rule::Name(expression(text)?));
            return Ok(());
        }

        let relative_path = match text.strip_prefix('/') {
            None => format!("**/{text}"),
            Some(_) => {
                let base = base.display().to_string();
                let relative_path = text.strip_prefix(base.trim_end_matches('/'));
                let relative_path =
                    relative_path.and_then(|relative_path| relative_path.strip_prefix('/'));
                // Patterns such as /**/archive begin above the directory.
                let any_dir = text.strip_prefix("/**/").map(|rest| format!("**/{rest}"));
                relative_path.map(str::to_owned).or(any_dir).ok_or_else(|| {
                    InvalidPattern(format!("a pattern for files below {base}, where these logs are, such as *.gz or {base}/debug*"))
                })?
            }
        };
        self.rules.push(Rule::Path(expression(&relative_path)?));
        Ok(())
    }

    /// Excludes the logs whose owner of this `kind`, such as `namespace`, matches the pattern `text`.
    ///
    /// # Errors
    /// The pattern is invalid. The error describes the expected value.
    pub(crate) fn add_owner(&mut self, kind: &str, text: &str) -> Result<(), InvalidPattern> {
        self.rules
            .push(Rule::Value(kind.to_owned(), owner_expression(kind, text)?));
        Ok(())
    }

    /// Whether a file or a directory below `base` is excluded. An excluded file stays excluded under the names
    /// that rotation gives it.
    pub(super) fn has(&self, base: &Path, path: &Path, captures: &Captures) -> bool {
        if self.rules.is_empty() {
            return false;
        }
        let name = path.file_name().unwrap_or_default().as_bytes();
        let first_name = ROTATED
            .captures(name)
            .and_then(|found| found.get(1))
            .map(|name| path.with_file_name(OsStr::from_bytes(name.as_bytes())));
        std::iter::once(path)
            .chain(first_name.as_deref())
            .any(|path| self.has_name(base, path, captures))
    }

    fn has_name(&self, base: &Path, path: &Path, captures: &Captures) -> bool {
        let relative_path = path.trim_prefix(base).as_os_str();
        let name = path.file_name().unwrap_or_default().as_bytes();
        let owners = self.owners(path);
        let known: Vec<(&str, &String)> = captures
            .iter()
            .map(|(kind, value)| (kind.as_str(), value))
            .chain(owners.iter().map(|(kind, value)| (*kind, value)))
            .collect();
        self.rules.iter().any(|rule| match rule {
            Rule::Path(pattern) => pattern.is_match(relative_path.as_bytes()),
            Rule::Name(pattern) => {
                let has_value = |value: &String| pattern.is_match(value.as_bytes());
                pattern.is_match(name) || known.iter().any(|(_, value)| has_value(value))
            }
            Rule::Value(kind, pattern) => known
                .iter()
                .any(|(known, value)| known == kind && pattern.is_match(value.as_bytes())),
        })
    }

    /// Returns the names of the container that owns this directory. The kubelet writes the names of the pod into
    /// the container's labels.
    fn owners(&self, dir: &Path) -> Owners {
        let Some(cache) = &self.docker else {
            return Owners::new();
        };
        let mut cache = cache.lock();
        let key = dir.as_os_str().as_bytes();
        if let Some(owners) = cache.get(key) {
            return owners.clone();
        }

        let Ok(text) = std::fs::read(dir.join(CONFIG_OF_CONTAINER)) else {
            return Owners::new();
        };
        let container: Container = serde_json::from_slice(&text).unwrap_or_default();
        let name = container.name.trim_start_matches('/');
        let mut owners = Owners::new();
        if !name.is_empty() {
            owners.insert("name", name.to_owned());
        }
        owners.insert("container", name.to_owned());
        owners.insert("image", container.config.image);
        for (kind, label) in OWNER_LABELS {
            if let Some(value) = container.config.labels.get(label) {
                owners.insert(kind, value.clone());
            }
        }
        if cache.len() >= CACHED_CONTAINERS_MAX {
            // Most of these containers are gone. The others are read again.
            cache.clear();
        }
        cache.insert(key.to_owned(), owners.clone());
        owners
    }
}

/// Compiles a pattern for the names of this `kind` of owner, such as `namespace`.
pub(super) fn owner_expression(kind: &str, text: &str) -> Result<Regex, InvalidPattern> {
    let looks_like_regex = text.contains(".*") || text.starts_with('^') || text.ends_with('$');
    let is_path = text.contains('/') && kind != "image";
    if text.is_empty() || looks_like_regex || is_path {
        return Err(InvalidPattern(format!(
            "the {kind}, such as web, or a pattern as in a shell, such as web-*"
        )));
    }
    expression(text)
}

/// Compiles a path or a name to a regular expression that also matches everything below that path.
fn expression(text: &str) -> Result<Regex, InvalidPattern> {
    let mut out = "(?s-u)^".to_owned();
    for (index, name) in text.split('/').enumerate() {
        if name == "**" {
            out.push_str("(?:.*/)?");
            continue;
        }
        let follows_name = index > 0 && !out.ends_with("/)?");
        out.push_str(if follows_name { "/" } else { "" });
        add_name(name, "[^/]", &mut out)?;
    }
    out.push_str("(?:/.*)?$");
    Regex::new(&out).map_err(|_| hint())
}
