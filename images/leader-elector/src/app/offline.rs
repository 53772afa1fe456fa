//! Tests the configuration, for `check` and before each start.

use std::io::Write;
use std::process::ExitCode;

use management::{ConfigError, Loaded, Location};

use crate::backend::etcd::Etcd;
use crate::backend::kubernetes::Kubernetes;
use crate::config::{Args, BackendConfig, Config, PeerAuth};
use crate::transport;

/// Prints a summary of a configuration with which the process would start.
pub(super) fn summarize(loaded: &Loaded<Args>, config: &Config) -> anyhow::Result<ExitCode> {
    let mut out = std::io::stdout().lock();
    for warning in loaded.shared.warnings.iter().chain(&config.warnings) {
        writeln!(out, "warning: {warning}")?;
    }
    let id = &config.agent.id;
    let elections = config.agent.elections.len();
    let backend = loaded.args.backend;
    writeln!(
        out,
        "ok, id: {id}, elections: {elections}, backend: {backend:?}"
    )?;
    Ok(ExitCode::SUCCESS)
}

/// Reads the certificates and credentials of the backend, to report an unusable one as a configuration error.
pub(super) fn check_files(config: &Config) -> Result<(), ConfigError> {
    let result = match &config.backend {
        BackendConfig::Raft(raft) => match &raft.auth {
            PeerAuth::Tls(files) => transport::check_certificates(files),
            PeerAuth::Secret(_) | PeerAuth::None => Ok(()),
        },
        BackendConfig::Etcd(etcd) => Etcd::check(etcd),
        BackendConfig::Kubernetes(kubernetes) => Kubernetes::check(kubernetes),
        BackendConfig::Single { .. } => Ok(()),
    };
    let result = result.and_then(|()| match &config.label {
        Some(label) => Kubernetes::check(&label.server),
        None => Ok(()),
    });
    result.map_err(|error| ConfigError::message(Location::Start, format!("{error:#}")))
}
