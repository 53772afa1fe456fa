//! Two queues publish to one directory.

use std::fs;
use std::os::unix::fs::{MetadataExt, symlink};

use testing::Child;

use crate::harness::{Dir, program};

#[test]
fn two_queues_that_copy_outputs_to_one_volume_keep_them_apart() {
    let volume = tempfile::tempdir_in("/dev/shm").unwrap();
    let dirs = ["a", "b"].map(|letter| (letter, Dir::new()));
    if fs::metadata(&volume).unwrap().dev() == fs::metadata(dirs[0].1.path("")).unwrap().dev() {
        return testing::skip::because("the temporary directory is on /dev/shm");
    }

    for (letter, dir) in &dirs {
        for number in 0..40 {
            dir.write(&format!("in/{letter}{number}"), &letter.repeat(200_000));
        }
        symlink(&volume, dir.path("out")).unwrap();
        dir.write(
            "pipeline.yml",
            "stages: {copy: {run: [cp, '{in}', '{out}'], publish: out, retry: {max: 1}}}",
        );
    }
    let calls = dirs.each_ref().map(|(_, dir)| {
        let mut make = program(&["make", "--config=pipeline.yml", "-j4", "in"]);
        make.current_dir(dir.path(""));
        Child::start(make)
    });
    for mut call in calls {
        assert!(call.end().success(), "{:?}", call.log());
    }

    let mut expected = dirs[0].1.files("in");
    expected.extend(dirs[1].1.files("in"));
    assert!(dirs[0].1.files("out") == expected);
}
