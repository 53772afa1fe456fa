//! Keeps the files up to date that are generated from the keys of the configuration file.

use config_docs::{FileSchema, Table};

use super::leaf::LeafKeys;
use super::leaves_file::LeavesFile;
use super::route::RouteKeys;
use super::{FileKeys, command};
use crate::IMAGE;

#[test]
fn generated_files_are_current() {
    FileSchema::of::<FileKeys>()
        .with_flags(&command())
        .assert_current(IMAGE.name);
    FileSchema::of::<LeavesFile>().assert_current("scatter-gather-leaves");

    Table::of::<RouteKeys>().assert_current(IMAGE.name, "route-keys");
    Table::of::<LeafKeys>().assert_current(IMAGE.name, "leaf-keys");
}
