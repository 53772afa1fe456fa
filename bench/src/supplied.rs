//! Takes the paths of the peers that no package provides.

use std::io;
use std::path::{Path, PathBuf};

/// The peers that the user supplies. A peer without a path is skipped.
#[derive(clap::Args, Clone, Default)]
pub(crate) struct SuppliedPeers {
    /// Binary of `statsd_exporter`, to compare with metrics-adapter [default: skip it].
    #[arg(long, value_name = "PATH", value_parser = file, conflicts_with = "against")]
    pub(crate) statsd_exporter: Option<PathBuf>,
    /// Java agent of `jmx_exporter`, to compare with metrics-adapter. Its version is read from the
    /// file name [default: skip it].
    #[arg(long, value_name = "JAR", value_parser = file, conflicts_with = "against")]
    pub(crate) jmx_agent: Option<PathBuf>,
    /// Binary of Fluent Bit, to compare with log-sidecar [default: skip it].
    #[arg(long, value_name = "PATH", value_parser = file, conflicts_with = "against")]
    pub(crate) fluent_bit: Option<PathBuf>,
}

/// The absolute path of an existing file. Programs are started in another directory.
fn file(text: &str) -> io::Result<PathBuf> {
    let path = Path::new(text).canonicalize()?;
    if path.is_dir() {
        return Err(io::ErrorKind::IsADirectory.into());
    }
    Ok(path)
}
