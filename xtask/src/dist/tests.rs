use std::io::Read;

use flate2::read::ZlibDecoder;
use serde_json::Value;

use super::crates::{Build, Crate, named_in_symbols};
use super::libraries::{Libraries, source_version};
use super::licences::Licences;
use super::{auditable, is_static, materials};
use crate::process::all_images;
use crate::target::Target;

/// An ELF header and program headers of the given kinds.
fn elf(kinds: &[u32]) -> Vec<u8> {
    let mut bytes = b"\x7fELF\x02\x01\x01".to_vec();
    bytes.resize(64, 0);
    bytes[32] = 64;
    bytes[54] = 56;
    bytes[56] = u8::try_from(kinds.len()).expect("few headers");
    for kind in kinds {
        bytes.extend(kind.to_le_bytes());
        bytes.resize(bytes.len() + 52, 0);
    }
    bytes
}

#[test]
fn an_interpreter_makes_a_binary_dynamic() {
    assert!(is_static(&elf(&[1, 2, 6])));
    assert!(!is_static(&elf(&[6, 3, 1])));
}

#[test]
fn this_test_itself_is_static() {
    let own = std::env::current_exe().expect("own path");
    assert!(is_static(&std::fs::read(own).expect("own bytes")));
}

#[test]
fn a_file_that_is_not_elf_is_not_static() {
    let whole = elf(&[1, 2]);
    for bytes in [
        &b""[..],
        b"#!/bin/sh",
        &whole[..64],
        &whole[..122],
        &elf(&[]),
    ] {
        assert!(!is_static(bytes), "{bytes:?}");
    }
}

#[test]
fn absurd_offsets_are_refused() {
    let mut bytes = elf(&[1]);
    bytes[32..40].fill(0xff);
    assert!(!is_static(&bytes));
}

/// The crates of a build of all images.
fn whole_build() -> Build {
    Build::of(&all_images().unwrap(), &Target::of_this_machine().unwrap()).unwrap()
}

fn libraries() -> Libraries {
    Libraries::of(&Target::of_this_machine().unwrap()).unwrap()
}

fn has(crates: &[Crate], name: &str) -> bool {
    crates.iter().any(|package| package.name == name)
}

#[test]
fn only_crates_in_the_binary_are_listed() {
    let build = whole_build();
    let crates = build.crates_of("container-init", |_| false).unwrap();
    for name in ["container-init", "management", "tokio"] {
        assert!(has(&crates, name), "{name} is missing");
    }
    // For Windows, for the build, for macros, for tests, and for other images.
    for name in ["windows-sys", "cc", "syn", "testing", "h2", "raft"] {
        assert!(!has(&crates, name), "{name} is not in the binary");
    }

    // Another image turns on the feature of hyper that needs h2.
    let has_code_of = |name: &str| name == "h2";
    let with_h2 = build.crates_of("container-init", has_code_of).unwrap();
    assert!(has(&with_h2, "h2"));
    assert_eq!(with_h2.len(), crates.len() + 1);
}

#[test]
fn the_symbols_of_this_compiler_name_their_crates() {
    let binary = std::fs::read(std::env::current_exe().unwrap()).unwrap();
    let names = named_in_symbols(&binary).unwrap();
    for name in ["xtask", "flate2", "serde_json"] {
        assert!(names.contains(name), "{name} is missing");
    }
    // A crate of another binary, and a module of this one.
    for name in ["raft", "licences"] {
        assert!(!names.contains(name), "{name} is no crate of this binary");
    }
}

#[test]
fn scanners_can_tell_public_crates_from_those_of_the_workspace() {
    let image = "scatter-gather";
    let crates = whole_build().crates_of(image, |_| false).unwrap();
    let named = |list: &Value, name: &str| {
        list.as_array()
            .unwrap()
            .iter()
            .find(|item| item["name"] == name)
            .unwrap()
            .clone()
    };

    let mut text = String::new();
    let section = auditable::section(image, &crates).unwrap();
    let mut decoder = ZlibDecoder::new(&section[..]);
    decoder.read_to_string(&mut text).unwrap();
    let packages = &serde_json::from_str::<Value>(&text).unwrap()["packages"];
    assert_eq!(named(packages, "tokio")["source"], "crates.io");
    assert_eq!(named(packages, "resolver")["source"], "local");
    let root = named(packages, image);
    assert_eq!(root["root"], true);
    let mut used = root["dependencies"].as_array().unwrap().iter();
    assert!(used.any(|index| packages[index.as_u64().unwrap() as usize]["name"] == "management"));

    let bill = materials::list(image, &crates, &libraries()).unwrap();
    let components = &serde_json::from_str::<Value>(&bill).unwrap()["components"];
    assert!(named(components, "resolver")["purl"].is_null());
    for name in ["tokio", "glibc", "rust-std"] {
        assert!(named(components, name)["purl"].is_string(), "{name}");
    }
}

#[test]
fn each_crate_has_its_licence_in_the_text_and_in_the_label() {
    let build = whole_build();
    let libraries = libraries();
    for image in all_images().unwrap() {
        let crates = build.crates_of(&image, |_| true).unwrap();
        let licences = Licences::of_binary(&crates, &libraries).unwrap();
        let dockerfile = e2e::root().join(format!("Dockerfile.{image}"));
        let dockerfile = std::fs::read_to_string(dockerfile).unwrap();
        let (_, label) = dockerfile.split_once("image.licenses=\"").unwrap();
        let label: Vec<&str> = label.split('"').next().unwrap().split(" AND ").collect();

        for package in crates.iter().filter(|package| !package.is_local()) {
            let heading = format!("======== {} {}: ", package.name, package.version);
            let (_, rest) = licences.document.split_once(&heading).unwrap();
            let section = rest.split("\n======== ").next().unwrap();
            assert!(section.contains("\n-------- "), "{heading} has no text");

            let licence = package.licence().unwrap();
            for required in licence.split(" AND ") {
                let mut choices = required.trim_matches(['(', ')']).split(" OR ");
                assert!(
                    choices.any(|choice| label.contains(&choice)),
                    "add {required} to the label `licenses` in Dockerfile.{image}, for {}",
                    package.name
                );
            }
        }
    }
}

#[test]
fn a_package_for_cross_compiling_names_the_version_of_glibc() {
    assert_eq!(source_version("2.36-9+deb12u4"), Some("2.36-9+deb12u4"));
    let cross = "2.36-8cross1 binutils (= 2.40-2), glibc (= 2.36-8)";
    assert_eq!(source_version(cross), Some("2.36-8"));
}
