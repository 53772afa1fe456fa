//! The constants of an image, from which the names of its variables and its default addresses follow.

/// The constants of an image.
#[derive(Clone, Copy, Debug)]
pub struct Image {
    /// The name of the directory, crate, binary and image. In upper case, it is the prefix of the environment
    /// variables.
    pub name: &'static str,
    /// The version of the image, usually `env!("CARGO_PKG_VERSION")`.
    pub version: &'static str,
    /// The design pattern from the paper that the image implements.
    pub pattern: &'static str,
    /// One sentence for `--help` and `/mgmt/v1/info`.
    pub about: &'static str,
    /// Default port of the open, read-only probe listener.
    pub probe_port: u16,
    /// Default port of the loopback admin listener.
    pub admin_port: u16,
}

impl Image {
    /// Returns the name of a flag's environment variable: `ambassador-proxy` and `probe-addr` give
    /// `AMBASSADOR_PROXY_PROBE_ADDR`.
    #[must_use]
    pub fn variable(&self, flag: &str) -> String {
        format!("{}{}", self.prefix(), upper(flag))
    }

    pub(crate) fn prefix(&self) -> String {
        format!("{}_", upper(self.name))
    }
}

fn upper(name: &str) -> String {
    name.replace('-', "_").to_ascii_uppercase()
}
