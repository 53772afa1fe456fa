//! Lists the libraries that are in a binary, as a software bill of materials in the format CycloneDX.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::{Value, json};

use super::crates::{Crate, Id};
use super::libraries::Libraries;

/// The crates of an image, the standard library and the C library, which are all in the binary.
pub(super) fn list(image: &str, crates: &[Crate], libraries: &Libraries) -> Result<String> {
    let checksums = checksums()?;
    let mut components: Vec<Value> = crates
        .iter()
        .filter(|package| package.name != image)
        .map(|package| component(package, &checksums))
        .collect();
    components.push(standard_library(&libraries.rust_version));
    components.push(glibc(libraries));

    let bill = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {
            "type": "application",
            "name": image,
            "version": env!("CARGO_PKG_VERSION"),
            "licenses": [{"expression": env!("CARGO_PKG_LICENSE")}],
        }},
        "components": components,
    });
    Ok(serde_json::to_string_pretty(&bill)? + "\n")
}

fn component(package: &Crate, checksums: &BTreeMap<Id, String>) -> Value {
    let mut component = json!({
        "type": "library",
        "name": package.name,
        "version": package.version,
    });
    // With a package URL, a scanner would take a crate of the workspace for the public crate of that name.
    if !package.is_local() {
        let version = in_url(&package.version);
        component["purl"] = json!(format!("pkg:cargo/{}@{version}", package.name));
    }
    if let Some(licence) = package.licence() {
        component["licenses"] = json!([{"expression": licence}]);
    }
    if let Some(checksum) = checksums.get(&package.id()) {
        component["hashes"] = json!([{"alg": "SHA-256", "content": checksum}]);
    }
    component
}

fn standard_library(version: &str) -> Value {
    json!({
        "type": "library",
        "name": "rust-std",
        "version": version,
        "purl": format!("pkg:generic/rust-std@{version}"),
        "cpe": format!("cpe:2.3:a:rust-lang:rust:{version}:*:*:*:*:*:*:*"),
        "licenses": [{"expression": "(MIT OR Apache-2.0) AND Unicode-3.0"}],
    })
}

fn glibc(libraries: &Libraries) -> Value {
    let version = &libraries.glibc_version;
    let purl = match &libraries.glibc_package {
        Some(package) => format!(
            "pkg:deb/{distribution}/glibc@{version}?arch=source&distro={distribution}-{release}",
            distribution = package.distribution,
            version = in_url(&package.source_version),
            release = package.release,
        ),
        None => format!("pkg:generic/glibc@{version}"),
    };
    json!({
        "type": "library",
        "name": "glibc",
        "version": version,
        "purl": purl,
        "cpe": format!("cpe:2.3:a:gnu:glibc:{version}:*:*:*:*:*:*:*"),
        "licenses": [{"expression": "LGPL-2.1-or-later"}],
    })
}

/// A version as a part of a package URL.
fn in_url(version: &str) -> String {
    version.replace('+', "%2B")
}

/// The SHA-256 of each crate in `Cargo.lock`, by its name and version.
fn checksums() -> Result<BTreeMap<Id, String>> {
    let lock = std::fs::read_to_string(e2e::root().join("Cargo.lock"))?;
    let mut checksums = BTreeMap::new();
    for package in lock.split("[[package]]") {
        let member = |name: &str| {
            let start = format!("{name} = \"");
            let line = package.lines().find_map(|line| line.strip_prefix(&start))?;
            Some(line.trim_end_matches('"').to_owned())
        };
        if let (Some(name), Some(version), Some(checksum)) =
            (member("name"), member("version"), member("checksum"))
        {
            checksums.insert((name, version), checksum);
        }
    }
    Ok(checksums)
}
