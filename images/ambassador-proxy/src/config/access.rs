//! Reads the keys of a pool that name certificates and passwords, and checks the files.

use std::path::{Path, PathBuf};

use management::settings::Field;
use management::settings::values::FilePath;
use management::{ConfigError, Secret, reload_on_change};
use routing::config::{Password, TlsConfig};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::access::{check_files, server_name};

/// TLS settings for server connections. Relative paths start at the configuration file's directory.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct TlsKeys {
    /// PEM file with CA or self-signed server certificates. Defaults to the system's CA bundle.
    ca: Option<FilePath>,
    /// PEM file with the client certificate, for mutual TLS.
    cert: Option<FilePath>,
    /// PEM file with the private key of `cert`.
    key: Option<FilePath>,
    /// Name expected in every server certificate. Defaults to each server's host.
    server_name: Option<String>,
}

/// Reads the value of the key `tls`. `None` for `false`.
pub(super) fn tls(value: &Field<'_>) -> Result<Option<TlsConfig>, ConfigError> {
    let settings = match value.written() {
        Some("false") => return Ok(None),
        Some("true") => TlsConfig::default(),
        _ if value.is_mapping() => tls_mapping(value)?,
        _ => {
            let expected = "true, false, or a mapping with ca, cert, key and server_name";
            return Err(value.invalid_value(expected));
        }
    };
    let files = [&settings.ca, &settings.cert, &settings.key];
    for path in files.into_iter().flatten() {
        reload_on_change(path);
    }
    check_files(&settings).map_err(|error| {
        let key = match error.role {
            tls::Role::Ca => "ca",
            tls::Role::Cert => "cert",
            tls::Role::Key => "key",
        };
        match value.member(key) {
            Some(member) => member.error(error.message),
            None => value.error(error.message),
        }
    })?;
    Ok(Some(settings))
}

fn tls_mapping(value: &Field<'_>) -> Result<TlsConfig, ConfigError> {
    let keys: TlsKeys = value.deserialize()?;
    // An empty `ca`, as a template may leave it, must not make the proxy trust the public CAs.
    for (_, member) in value.entries()? {
        if member.node().is_null() || member.written() == Some("") {
            return Err(member.invalid_value("one value"));
        }
    }
    if keys.cert.is_some() != keys.key.is_some() {
        return Err(value.unexpected("only one of \"cert\" and \"key\"", "both or neither"));
    }
    if let Some(name) = &keys.server_name
        && server_name(name).is_none()
    {
        let expected = "a host name or an IP address, without a port";
        return Err(value.at("server_name").invalid_value(expected));
    }
    let path = |file: Option<FilePath>| -> Option<PathBuf> { Some(file?.0) };
    Ok(TlsConfig {
        ca: path(keys.ca),
        cert: path(keys.cert),
        key: path(keys.key),
        server_name: keys.server_name,
    })
}

/// Reads the file that the key `value` names.
pub(super) fn read_password_file(value: &Field<'_>, path: &Path) -> Result<Secret, ConfigError> {
    reload_on_change(path);
    Secret::read(path)
        .map_err(|error| value.error(format!("cannot read {}: {error}", path.display())))
}

/// Reads the file of `client_password_file`, which has one password per line.
pub(super) fn client_passwords(
    value: &Field<'_>,
    path: &Path,
) -> Result<Vec<Password>, ConfigError> {
    let text = read_password_file(value, path)?;
    let lines = text
        .expose()
        .split(['\r', '\n'])
        .filter(|line| !line.trim().is_empty());
    let passwords: Vec<_> = lines.map(|line| Password::from(line.to_owned())).collect();
    if !(1..=2).contains(&passwords.len()) {
        let found = format!("{} passwords in {}", passwords.len(), path.display());
        return Err(value.unexpected(&found, "one line with a password, or two during a rotation"));
    }
    Ok(passwords)
}
