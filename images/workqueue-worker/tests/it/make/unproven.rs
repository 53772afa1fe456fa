//! `--prune` names the outputs that it keeps for lack of proof.

use crate::harness::{Dir, assert_says, program};

#[test]
fn outputs_for_another_directory_or_other_metadata_are_kept_and_named() {
    for (input, meta) in [("moved", "--meta=a=1"), ("in", "--meta=a=2")] {
        let dir = Dir::new();
        dir.write(
            "pipeline.yml",
            "stages: {a: {run: [sh, -c, 'touch {out_dir}/$(cat {in})'], publish: out}}",
        );
        let make = |args: &[&str]| {
            let mut command = program(&[&["make", "--config=pipeline.yml"], args].concat());
            command
                .current_dir(dir.path(""))
                .env("PATH", "/usr/bin:/bin")
                .output()
                .unwrap()
        };
        dir.write("in/a", "first");
        make(&["in", "--meta=a=1"]);
        std::fs::rename(dir.path("in"), dir.path(input)).unwrap();
        dir.write(&format!("{input}/a"), "second");
        make(&[input, meta]);

        assert_says(&make(&[input, meta, "--prune"]), "kept: out/first");
        assert_eq!(dir.files("out").len(), 2);
    }
}
