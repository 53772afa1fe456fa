//! Edits of the files in `deps`: which results are outdated, and which are kept.

use super::script::Player;
use super::*;

const PIPELINE: &str =
    "pipeline ocr; archive deps; count needs=ocr deps; total needs=count reduce=wait deps";

fn finished_project() -> Player {
    let mut player = Player::start(PIPELINE);
    player.play("submit a,b\ncheck");
    player
}

/// Repeats the call, compares it with a run from scratch, and returns the stages that ran.
fn rerun(player: &mut Player) -> String {
    player.play("submit a,b");
    let stages = player.project.work(usize::MAX);
    player.play("check");
    stages.join(" ")
}

#[test]
fn other_content_reruns_only_its_stage_and_the_stages_after_it() {
    for (edit, expected) in [
        ("write archive 1", "archive archive"),
        ("write count 1", "count count total"),
        ("write total 1", "total"),
        ("write count 0", ""),
        ("write count 1\nwrite count 0", ""),
    ] {
        let mut player = finished_project();
        player.play(edit);
        assert!(player.project.claim().is_none(), "only a call starts work");
        assert_eq!(rerun(&mut player), expected);
    }
}

#[test]
fn removing_or_adding_the_key_reruns_the_stage() {
    let mut player = finished_project();
    player.play(&PIPELINE.replace("archive deps", "archive"));
    assert_eq!(rerun(&mut player), "archive archive");
    player.play(PIPELINE);
    assert_eq!(rerun(&mut player), "archive archive");
}

#[test]
fn an_undone_edit_outdates_only_a_command_of_its_stage_that_was_running() {
    for (edited, expected) in [("ocr", "count ocr"), ("count", "")] {
        let mut player = Player::start(&format!(
            "pipeline ocr deps; count needs=ocr deps
             submit a,b
             claim
             write {edited} 1
             write {edited} 0
             report
             work"
        ));
        assert_eq!(rerun(&mut player), expected);
    }
}

#[test]
fn intermediate_steps_of_a_reduce_are_not_reused_for_other_content() {
    Player::start(
        "pipeline ocr; total needs=ocr reduce=wait fan=2 run=sum deps
         submit a,b,c,d,e
         check
         write total 1
         submit a,b,c,d,e
         check",
    );
}

#[test]
fn an_edit_between_the_steps_of_a_reduce_outdates_its_result() {
    let edits = [
        "write total 1",
        "pipeline ocr; total needs=ocr reduce=wait fan=2 run=sum",
    ];
    for edit in edits {
        for history in [
            "work 6\nsubmit a,b,c,d,e\nEDIT",
            "work 6\nEDIT\nwork",
            "work 5\nclaim\nEDIT\nreport\nwork",
            "work 5\nclaim\nEDIT\nsubmit a,b,c,d,e\nreport",
        ] {
            Player::start(&format!(
                "pipeline ocr; total needs=ocr reduce=wait fan=2 run=sum deps
                 write total 2
                 submit a,b,c,d,e
                 {}
                 submit a,b,c,d,e
                 check",
                history.replace("EDIT", edit)
            ));
        }
    }
}

#[test]
fn the_queue_remembers_the_content_after_a_restart() {
    let mut player = finished_project();
    // The return to an earlier content adds no version, and must be stored all the same.
    player.play("write archive 1\nwrite count 1\nwrite count 0");

    let pipeline = Pipeline::new("test", player.stages.clone());
    let bench = &mut player.project.bench;
    bench.queue = Queue::open(&mut bench.records, pipeline, bench.now).unwrap();
    assert_eq!(rerun(&mut player), "archive archive");
}
