//! Keeps the files up to date that are generated from the keys of the configuration file.

use config_docs::FileSchema;

#[test]
fn generated_files_are_current() {
    FileSchema::of_flags(&super::command()).assert_current(crate::IMAGE.name);
}
