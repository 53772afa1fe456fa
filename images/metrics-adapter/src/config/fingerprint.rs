//! Fingerprints of inputs, so that a reload restarts only those that have changed. A fingerprint
//! covers the settings, the files that they name, and variables. So values that cannot be compared,
//! such as TLS settings and compiled patterns, need no comparison.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use jmx_rules::JmxConfig;
use jmx_rules::config::StoreFile;
use management::Environment;
use management::settings::Field;
use management::settings::yaml::{Node, Value};
use sha2::{Digest, Sha256};

/// Bytes of a file that are looked at; every reader of ours takes less.
const FILE_BYTES_MAX: u64 = 8 << 20;
/// Keys whose values are paths, beside those that end in `-file`.
const PATHS: [&str; 4] = ["rules", "mapping", "key-store", "trust-store"];

/// A digest that includes secrets, so it is never shown.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub struct Fingerprint([u8; 32]);

struct Digester<'a> {
    hasher: Sha256,
    dir: &'a Path,
    env: &'a dyn Environment,
}

// === impl Fingerprint ===

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Fingerprint")
    }
}

impl Fingerprint {
    /// Fingerprint of a part of a file, including its rules if it has any. Line numbers do not matter.
    pub(super) fn of_field(
        at: &Field<'_>,
        rules: Option<&JmxConfig>,
        env: &dyn Environment,
    ) -> Self {
        let dir = at.file().parent().unwrap_or(Path::new(""));
        let mut digester = Digester {
            hasher: Sha256::new(),
            dir,
            env,
        };
        digester.node("", at.node());
        if let Some(rules) = rules {
            digester.rules(rules);
        }
        Self(digester.hasher.finalize().into())
    }

    /// Fingerprint of a rules file.
    pub(super) fn of_rules(path: &Path, rules: &JmxConfig, env: &dyn Environment) -> Self {
        let mut digester = Digester {
            hasher: Sha256::new(),
            dir: Path::new(""),
            env,
        };
        digester.file(path);
        digester.rules(rules);
        Self(digester.hasher.finalize().into())
    }
}

// === impl Digester ===

impl Digester<'_> {
    fn node(&mut self, key: &str, node: &Node) {
        match &node.value {
            _ if node.is_null() => self.bytes(b"null"),
            Value::Scalar { text, .. } => {
                self.bytes(b"scalar");
                self.bytes(text.as_bytes());
                let name = text
                    .strip_prefix("${")
                    .and_then(|rest| rest.strip_suffix('}'));
                if let Some(value) = name.and_then(|name| self.env.get(name)) {
                    self.bytes(value.as_bytes());
                }
                if key.ends_with("-file") || PATHS.contains(&key) {
                    self.file(&self.dir.join(text));
                }
            }
            Value::List(items) => {
                self.number(items.len());
                items.iter().for_each(|item| self.node(key, item));
            }
            Value::Map(map) => {
                self.number(map.pairs.len());
                for (key, node) in &map.pairs {
                    self.bytes(key.text.as_bytes());
                    self.node(&key.text, node);
                }
            }
        }
    }

    /// Adds files and variables that a rules file refers to.
    fn rules(&mut self, rules: &JmxConfig) {
        if let Some(user) = &rules.username {
            self.bytes(user.as_bytes());
        }
        if let Some(password) = &rules.password {
            self.bytes(password.expose().as_bytes());
        }
        let stores = [&rules.tls.key_store, &rules.tls.trust_store];
        for StoreFile { path, password, .. } in stores.into_iter().flatten() {
            self.file(path);
            if let Some(password) = password {
                self.bytes(password.expose().as_bytes());
            }
        }
    }

    /// The content of a file; of a pipe nothing, which could be read once only.
    fn file(&mut self, path: &Path) {
        let mut content = Vec::new();
        if path.is_file()
            && let Ok(file) = File::open(path)
            && file.take(FILE_BYTES_MAX).read_to_end(&mut content).is_ok()
        {
            self.bytes(&content);
        }
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len());
        self.hasher.update(bytes);
    }

    fn number(&mut self, number: usize) {
        self.hasher.update((number as u64).to_be_bytes());
    }
}
