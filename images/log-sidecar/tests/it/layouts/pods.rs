//! Tests a volume that outlives its pods, while each pod has its own directory in the store.

use std::collections::BTreeMap;
use std::fs;

use crate::harness::{Rig, lines};

#[test]
fn each_pod_saves_only_the_new_lines_into_its_own_dir() {
    for dir in ["{pod}", "{pod}/dt={date}"] {
        for keeps_journal in [true, false] {
            let mut rig = Rig::new("").with_store_prefix(dir);
            let mut expected = BTreeMap::new();
            for number in 0..3 {
                let pod = format!("web-{number}");
                let text = lines(number * 50..number * 50 + 50);
                rig = rig.with_variable("POD_NAME", &pod);
                rig.write("app.log", &text);
                rig.drain();
                expected.insert(pod, text);
                if !keeps_journal {
                    fs::remove_dir_all(rig.state()).unwrap();
                }
            }

            assert_eq!(rig.text_by_prefix(), expected, "{dir} {keeps_journal}");
            assert_eq!(rig.text(), lines(0..150));
            assert_eq!(rig.verify(&["--deep"]).code, 0);
        }
    }
}

#[test]
fn logs_that_were_rotated_between_two_pods_are_not_saved_again() {
    let rig = Rig::new("")
        .with_store_prefix("{pod}")
        .with_variable("POD_NAME", "old");
    rig.write("app.log.2", &lines(0..50));
    rig.write("app.log", &lines(50..100));
    rig.drain();

    fs::remove_dir_all(rig.state()).unwrap();
    let gzip = testing::needs::command("gzip")
        .arg(rig.logs().join("app.log.2"))
        .status();
    assert!(gzip.unwrap().success());
    fs::rename(rig.logs().join("app.log"), rig.logs().join("app.log.1")).unwrap();
    rig.write("app.log", &lines(100..110));
    let rig = rig.with_variable("POD_NAME", "new");
    rig.drain();

    assert_eq!(rig.text_by_prefix()["new"], lines(100..110));
    assert_eq!(rig.text(), lines(0..110));
}

#[test]
fn pods_with_their_own_volumes_both_save_equal_lines() {
    let first = Rig::new("")
        .with_store_prefix("{pod}")
        .with_variable("POD_NAME", "first");
    let second = first.beside().with_variable("POD_NAME", "second");
    for rig in [&first, &second] {
        rig.write("app.log", &lines(0..100));
        rig.drain();
    }
    let texts: Vec<String> = first.text_by_prefix().into_values().collect();
    assert_eq!(texts, [lines(0..100), lines(0..100)]);
}
