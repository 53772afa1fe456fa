//! Names our variables for a proxy or a CA bundle if the environment has only those that other programs read.

use crate::StoreConfig;
use crate::config::{OWN_BUNDLE, USUAL_BUNDLE, USUAL_PROXY};

/// Clauses for the errors of connections. Each is empty, or begins with `; `. They name no value, because the URL of a
/// proxy may have a password.
#[derive(Clone, Debug, Default)]
pub(crate) struct NetworkAdvice {
    proxy: String,
    bundle: String,
}

impl NetworkAdvice {
    pub(crate) fn new(config: &StoreConfig) -> Self {
        let is_set = |name: &str| config.environment.contains_key(name);
        let advice = |usual: &[&str], own: &str, purpose: &str| {
            let ignored = usual.iter().find(|name| is_set(name) && !is_set(own));
            ignored.map_or_default(|ignored| {
                format!("; {ignored} is ignored, so set {own} if the store needs {purpose}")
            })
        };
        let proxy_variable = format!("{}_PROXY_URL", config.variable_prefix());
        Self {
            proxy: advice(&USUAL_PROXY, &proxy_variable, "a proxy"),
            bundle: advice(&USUAL_BUNDLE, OWN_BUNDLE, "that CA bundle"),
        }
    }

    /// The advice for a request that has timed out without a response.
    pub(crate) fn for_silence(&self) -> &str {
        &self.proxy
    }

    /// The advice for a request that has failed without a response.
    pub(crate) fn for_error(&self, error: &http_client::Error) -> &str {
        if error.to_string().contains("certificate") {
            &self.bundle
        } else {
            &self.proxy
        }
    }
}
