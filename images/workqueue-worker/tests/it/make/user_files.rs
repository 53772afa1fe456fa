//! `make` overwrites and deletes only what it may.

use std::fs;
use std::os::unix::fs::symlink;

use super::{call, write_stages};
use crate::harness::{Dir, assert_says};

const COUNT: &str = "wc -w < {in} > {out}";
/// Names the output after the content of the input.
const REPORT: &str = "cp {in} {out_dir}/$(cat {in}){meta.size}";

fn names(dir: &Dir, directory: &str) -> String {
    Vec::from_iter(dir.files(directory).into_keys()).join(" ")
}

#[test]
fn an_input_is_overwritten_only_with_an_explicit_replace() {
    let dir = Dir::new();
    dir.write("in/notes", "two words");
    symlink("in", dir.path("alias")).unwrap();
    symlink("in/notes", dir.path("notes")).unwrap();
    for (publish, input) in [
        ("in", "in"),
        ("alias", "in/notes"),
        ("in", "notes"),
        (".", "notes"),
    ] {
        write_stages(&dir, &[("count", COUNT, &format!("publish: {publish}"))]);
        assert_says(
            &call(&dir, &format!("--dry-run {input}"), 0),
            "notes is an input",
        );
        assert_says(&call(&dir, input, 1), "notes is an input");
        assert_eq!(fs::read(dir.path("notes")).unwrap(), b"two words");
    }
    write_stages(&dir, &[("count", "echo > {out_dir}/notes", "publish: in")]);
    assert_says(&call(&dir, "--lines in/notes", 1), "notes is an input");

    write_stages(&dir, &[("count", COUNT, "publish: in, replace: true")]);
    call(&dir, "in", 0);
    assert_eq!(dir.files("in")["notes"], "2\n");
}

#[test]
fn other_files_are_overwritten_unless_replace_is_false() {
    let dir = Dir::new();
    dir.write("in/a", "word");
    dir.write("out/a", "mine");
    write_stages(&dir, &[("count", COUNT, "publish: out, replace: false")]);
    assert_says(&call(&dir, "in", 1), "out/a already exists");
    assert_eq!(dir.files("out")["a"], "mine");
    write_stages(&dir, &[("count", COUNT, "publish: out")]);
    call(&dir, "in", 0);
    assert_eq!(dir.files("out")["a"], "1\n");
}

#[test]
fn prune_keeps_an_input_that_was_also_an_output() {
    let dir = Dir::new();
    dir.write("in/a", "word");
    for script in ["cp {in} {out}; echo > {out}.old", "echo > {out}.new"] {
        write_stages(&dir, &[("job", script, "publish: in")]);
        call(&dir, "--prune in/a", 0);
    }
    assert_eq!(names(&dir, "in"), "a a.new");
}

#[test]
fn prune_deletes_only_for_the_same_path_and_metadata() {
    let dir = Dir::new();
    write_stages(
        &dir,
        &[("report", REPORT, "publish: out, defaults: {size: ''}")],
    );
    for (month, content, flags, expected) in [
        ("jan", "1", "", "1"),
        ("feb", "2", "", "1 2"),
        ("feb", "2", "--meta size=s", "1 2 2s"),
        ("feb", "1", "", "1 2s"),
        // January still needs the result that both files have shared.
        ("feb", "3", "", "1 2s 3"),
        ("jan", "4", "", "2s 3 4"),
    ] {
        dir.write(&format!("{month}/export"), content);
        call(&dir, &format!("--prune {flags} {month}"), 0);
        assert_eq!(names(&dir, "out"), expected);
    }
}

#[test]
fn prune_takes_a_changed_row_for_a_new_version() {
    let dir = Dir::new();
    write_stages(
        &dir,
        &[("report", "echo > {out_dir}/{meta.value}", "publish: out")],
    );
    for (table, value, expected) in [("a", "1", "1"), ("b", "2", "1 2"), ("a", "3", "2 3")] {
        dir.write(table, &format!("id,value\nx,{value}\n"));
        call(
            &dir,
            &format!("--prune --csv --name {{meta.id}} {table}"),
            0,
        );
        assert_eq!(names(&dir, "out"), expected);
    }
}

#[test]
fn a_later_stage_reads_in_place_only_with_an_explicit_replace() {
    for (keys, listing, published) in [("", "a\n", "secret"), ("replace: true", "a\nmine\n", "x")] {
        let dir = Dir::new();
        dir.write("in/a", "secret");
        dir.write("full/mine", "");
        let keys = format!("needs: [text], publish: out, {keys}");
        write_stages(
            &dir,
            &[
                ("text", "cp {in} {out}", "publish: full"),
                ("edit", "ls {in_dir} > {out}; printf x > {in}", &keys),
            ],
        );
        call(&dir, "in", 0);
        assert_eq!(dir.files("out")["a"], listing);
        assert_eq!(dir.files("full")["a"], published);
    }
}

#[test]
fn two_items_with_one_output_are_both_named() {
    let dir = Dir::new();
    dir.write("x/a", "1");
    dir.write("y/a", "2");
    write_stages(&dir, &[("copy", "cp {in} {out}", "publish: out")]);
    assert_says(
        &call(&dir, "-j1 x y", 1),
        "out/a is the output of both x/a in stage copy and y/a in stage copy",
    );
    write_stages(
        &dir,
        &[
            ("copy", "cp {in} {out}", "publish: out"),
            ("count", COUNT, "publish: out, needs: [copy]"),
        ],
    );
    assert_says(
        &call(&dir, "x", 1),
        "both x/a in stage copy and x/a in stage count",
    );
}

#[test]
fn prune_frees_the_intermediate_results_of_removed_inputs_only() {
    let dir = Dir::new();
    write_stages(
        &dir,
        &[
            ("copy", "cp {in} {out}", ""),
            (
                "sum",
                "cat {in_dir}/* | cksum > {out}",
                "kind: reduce, needs: [copy], publish: out",
            ),
        ],
    );
    let content = |name: &str| name.repeat(100_000);
    let is_stored = |name| {
        dir.files(".workqueue")
            .into_values()
            .any(|blob| blob == content(name))
    };
    for name in ["a", "b", "c"] {
        dir.write(name, &content(name));
        call(&dir, name, 0);
    }
    fs::remove_file(dir.path("a")).unwrap();
    assert!(
        call(&dir, "--dry-run --prune c", 0)
            .stdout
            .starts_with(b"would free")
    );
    assert!(is_stored("a"));
    call(&dir, "--prune c", 0);
    assert_eq!(["a", "b", "c"].map(is_stored), [false, true, true]);

    dir.write("a", &content("a"));
    assert_says(&call(&dir, "a b c", 0), "copy: 1 ran");
}
