//! Tests that other programs find nothing but log lines in the store.

use std::fs;

use testing::wait;

use crate::harness::{Rig, lines};

const SEALING_SOON: &str = "cut: {age: 50ms, idle: 100ms}";

/// Runs log-sidecar until the store has this many seals.
fn seal(rig: &Rig, count: usize) {
    let child = rig.start();
    wait::until("the log is sealed", || {
        let listing = testing::needs::command("find")
            .arg(rig.path("store"))
            .args(["-name", "seal*"])
            .output();
        String::from_utf8(listing.unwrap().stdout)
            .unwrap()
            .lines()
            .count()
            >= count
    });
    assert_eq!(rig.stop(child), 0);
}

#[test]
fn all_objects_together_decompress_to_the_lines_alone() {
    for (compression, program) in [("zstd", "zstdcat"), ("gzip", "zcat")] {
        let rig = Rig::new(&format!(
            "layout: lines\ncompression: {compression}\n{SEALING_SOON}"
        ));
        for round in 0..2 {
            rig.write("app.log", &lines(round * 10..round * 10 + 10));
            seal(&rig, round as usize + 1);
        }

        let all_objects: Vec<u8> = rig.objects().into_values().flatten().collect();
        fs::write(rig.path("all"), all_objects).unwrap();
        let input = fs::File::open(rig.path("all")).unwrap();
        let output = testing::needs::command(program)
            .stdin(input)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        assert_eq!(String::from_utf8(output.stdout).unwrap(), lines(0..20));
    }
}

#[test]
fn an_archive_with_both_layouts_is_verified_and_pruned() {
    let rig = Rig::new(&format!("{SEALING_SOON}\nlayout: classic"));
    rig.write("app.log", &lines(0..10));
    seal(&rig, 1);
    let config = fs::read_to_string(rig.config()).unwrap();
    fs::write(rig.config(), config.replace("layout: classic", "")).unwrap();
    rig.write("app.log", &lines(10..20));
    seal(&rig, 2);

    let objects = rig.objects();
    let seals: Vec<&str> = objects
        .keys()
        .filter_map(|key| key.rsplit('/').next())
        .filter(|name| name.starts_with("seal"))
        .collect();
    assert_eq!(seals, ["seal", "seal.zst"]);
    assert_eq!(rig.text(), lines(0..20));
    assert_eq!(rig.verify(&["--deep"]).code, 0);
    wait::until("everything is pruned", || {
        assert!(rig.run(&["prune", "--keep", "1ms"]).status.success());
        rig.objects().is_empty()
    });
}

#[test]
fn the_temporary_file_of_a_killed_upload_is_removed() {
    let rig = Rig::new("");
    rig.write("app.log", &lines(0..10));
    rig.drain();
    let (key, object) = rig.objects().pop_first().unwrap();
    let (dir, _) = key.rsplit_once('/').unwrap();
    let next_key = format!("{dir}/{:020}.zst", lines(0..10).len());
    fs::write(rig.path(&format!("store/{next_key}#1")), object).unwrap();

    rig.write("app.log", &lines(10..20));
    rig.drain();
    assert_eq!(
        rig.objects().into_keys().collect::<Vec<_>>(),
        [key, next_key]
    );
}
