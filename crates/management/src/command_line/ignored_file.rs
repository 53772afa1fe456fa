//! Notices a configuration file that is ignored because its name ends with `.yaml`.
//!
//! The Kubernetes components mount an empty `IMAGE.yml` unless the user's ConfigMap has that file.

use std::fs;
use std::path::Path;

/// The warning for `NAME.yaml`, if `config` is an empty `NAME.yml` beside it.
pub(super) fn warning(config: &Path) -> Option<String> {
    let ignored = config.with_extension("yaml");
    let is_empty = fs::metadata(config).is_ok_and(|it| it.is_file() && it.len() == 0);
    let has_content = fs::metadata(&ignored).is_ok_and(|it| it.len() > 0);
    (is_empty && has_content).then(|| {
        format!(
            "{} is ignored, and the configuration file {} is empty; change the extension to .yml",
            ignored.display(),
            config.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_beside_an_empty_one_is_named() {
        let dir = tempfile::tempdir().unwrap();
        let [config, other] = ["a.yml", "a.yaml"].map(|name| dir.path().join(name));
        fs::write(&config, "").unwrap();
        assert_eq!(warning(&config), None);

        fs::write(&other, "log: debug").unwrap();
        assert!(warning(&config).unwrap().contains("a.yaml is ignored"));
        assert_eq!(warning(&other), None);

        fs::write(&config, "log: info").unwrap();
        assert_eq!(warning(&config), None);
    }
}
