//! Tests that an image reads its configuration again on request.

use std::fs;

use super::Subject;
use crate::{http, wait};

/// An image with the endpoint `/mgmt/v1/reload` reads its configuration again. If the file is invalid or empty,
/// the image refuses it and keeps the previous configuration. A metric counts both results.
///
/// # Panics
/// The image does not behave like this.
pub fn configuration_that_is_read_again(subject: &Subject) {
    const RELOAD: &str = "/mgmt/v1/reload";
    let instance = subject.instance();
    let _child = instance.start();
    let list = http::get(instance.admin, "/mgmt/v1").unwrap().json();
    let endpoints = list["endpoints"].as_array().unwrap();
    if !endpoints.iter().any(|endpoint| endpoint["path"] == RELOAD) {
        // An image that cannot reload must not report success.
        assert!(instance.change(RELOAD, "").status >= 400);
        super::ctl::assert_failure(&instance.ctl("reload"), 1, "cannot reload");
        return;
    }

    let current_config = || http::get(instance.admin, "/mgmt/v1/config").unwrap().json();
    let config_before = current_config();
    let Some(file) = config_before["file"].as_str() else {
        assert_eq!(instance.change(RELOAD, "").status, 200);
        return;
    };
    let valid = fs::read_to_string(file).unwrap();
    for (text, status, outcome) in [
        (format!("{valid}\n# more"), 200, "success"),
        (format!("{valid}\n]"), 422, "failure"),
        (String::new(), 422, "failure"),
        ("\n".to_owned(), 422, "failure"),
    ] {
        fs::write(file, text).unwrap();
        assert_eq!(instance.change(RELOAD, "").status, status);
        let count = format!("mgmt_reloads_total{{outcome=\"{outcome}\"}}");
        wait::until("the metric counts the result", || {
            instance.metric(&count).is_some_and(|count| count >= 1.0)
        });
        assert_eq!(
            current_config(),
            config_before,
            "the configuration is the same"
        );
    }
}
