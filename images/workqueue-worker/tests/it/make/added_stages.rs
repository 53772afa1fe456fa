//! A pipeline that is built stage by stage runs each command once.

use std::fs;

use super::{call, dry_run, make, write_stages};
use crate::harness::{Dir, assert_says};

const LIST: &str = "cd {in_dir}; find * -type f | sort | xargs > {out}";
const STAGES: [(&str, &str, &str); 6] = [
    ("map", "seq 20000 > {out}.bam", ""),
    ("sort", "sort {in} > {out}", "needs: [map], publish: out"),
    ("index", "cksum < {in} > {out}.bai", "needs: [sort]"),
    (
        "call",
        LIST,
        "needs: [sort, index], kind: reduce, keep_names: true",
    ),
    ("plot", "cp {in} {out}", "needs: [call], publish: out"),
    (
        "stats",
        "wc < {in} > {out}.wc",
        "needs: [map], publish: out",
    ),
];

fn project() -> Dir {
    let dir = Dir::new();
    dir.write("in/lane/A", "a");
    dir
}

#[test]
fn each_added_stage_runs_alone() {
    let dir = project();
    for (index, (name, ..)) in STAGES.into_iter().enumerate() {
        write_stages(&dir, &STAGES[..=index]);
        assert_eq!(dry_run(&dir, &[]).lines().count(), 1, "{name}");
        make(&dir, &[], 0, &[name]);
    }
    assert_eq!(dir.files("out")["call"], "lane/A.bam lane/A.bam.bai\n");

    let fresh = project();
    write_stages(&fresh, &STAGES);
    call(&fresh, "in", 0);
    assert!(dir.files("out") == fresh.files("out"));
}

#[test]
fn a_deleted_output_is_made_again_for_the_new_stage() {
    let dir = project();
    write_stages(&dir, &STAGES[..2]);
    make(&dir, &[], 0, &["map", "sort"]);
    fs::remove_dir_all(dir.path("out")).unwrap();
    write_stages(&dir, &STAGES[..3]);
    make(&dir, &[], 0, &["index", "sort"]);
}

#[test]
fn a_new_stage_gets_the_files_of_its_port_also_beside_a_filter() {
    for keys in ["", "publish: parts"] {
        let dir = project();
        let mut stages = vec![("cut", "cd {out_dir}; mkdir x y; touch x/1 y/2 3", keys)];
        for (name, needs, expected) in [
            ("x", "cut.x", "1\n"),
            ("y", "cut.y", "2\n"),
            ("rest", "cut", "3\n"),
        ] {
            let keys = format!("needs: [{needs}], kind: reduce, keep_names: true, publish: out");
            stages.push((name, LIST, keys.leak()));
            write_stages(&dir, &stages);
            let text = fs::read_to_string(dir.path("pipeline.yml")).unwrap();
            dir.write(
                "pipeline.yml",
                &(text + "  none: {kind: filter, needs: [cut], when: name=z}\n"),
            );
            let output = call(&dir, "in", 0);
            assert_eq!(dir.files("out")[name], expected);
            // Only published files outlast a filter that drops them.
            let runs = u8::from(name == "x" || stages[0].2.is_empty());
            assert_says(&output, &format!("cut: {runs} ran"));
        }
    }
}

#[test]
fn different_files_with_one_name_fail_the_reduce_at_once() {
    let dir = project();
    write_stages(
        &dir,
        &[
            STAGES[0],
            STAGES[1],
            (
                "all",
                LIST,
                "needs: [map, sort], kind: reduce, keep_names: true",
            ),
        ],
    );
    assert_says(
        &make(&dir, &[], 1, &["map", "sort"]),
        "both have a file lane/A.bam",
    );
}

#[test]
fn the_place_of_a_stage_in_the_file_reruns_nothing() {
    let dir = project();
    let check = ("check", "wc < {in} > {out}.qc", "publish: out");
    write_stages(&dir, &STAGES[..2]);
    make(&dir, &[], 0, &["map", "sort"]);
    write_stages(&dir, &[check, STAGES[0], STAGES[1]]);
    make(&dir, &[], 0, &["check"]);
    dir.write("in/B", "b");
    make(&dir, &[], 0, &["check", "map", "sort"]);
    write_stages(&dir, &[STAGES[0], STAGES[1], check]);
    make(&dir, &[], 0, &[]);
    make(&dir, &["--from", "check"], 0, &["check", "check"]);
}
