//! Sequences of edits and calls that [`super::random_edits`] is unlikely to generate.

use super::script::Player;

#[test]
fn a_running_intermediate_step_is_discarded_with_its_stage() {
    Player::start(
        "pipeline p reduce=wait fan=2 run=sum
         discard-unfinished
         submit a,b
         claim
         pipeline s reduce=wait fan=2 run=sum
         submit a,b
         report
         check",
    );
}

#[test]
fn a_later_call_finds_the_parts_of_a_cancelled_last_intermediate_step() {
    Player::start(
        "pipeline q; p needs=q reduce=wait fan=2 run=sum
         discard-unfinished
         submit a,b,c
         work 4
         pipeline q; p needs=q reduce=wait
         submit b
         check",
    );
}

#[test]
fn a_follower_runs_although_an_item_of_the_old_pipeline_had_its_id() {
    Player::start(
        "pipeline p; q
         submit b
         pipeline p; q needs=p
         work
         submit b
         check",
    );
}

#[test]
fn a_retried_item_of_a_former_reduce_ranks_like_its_submission() {
    Player::start(
        "pipeline q reduce=wait; t needs=q reduce=wait run=sum
         submit b
         work 6 failing t
         pipeline q reduce=wait; t needs=q run=sum
         submit b,c
         check",
    );
}

#[test]
fn a_failed_intermediate_step_is_cancelled_when_its_reduce_becomes_a_join() {
    Player::start(
        "pipeline q reduce=wait fan=2 run=sum
         submit a,b
         work 2 failing q
         pipeline q join=wait
         submit b
         check",
    );
}

#[test]
fn a_waiting_intermediate_step_is_cancelled_when_its_reduce_becomes_a_filter() {
    Player::start(
        "pipeline q reduce=wait fan=2 run=sum; r needs=q
         submit a,b
         pipeline q drop=*1 no-command; r needs=q
         submit a,b
         check",
    );
}

#[test]
fn a_new_reduce_of_an_unfinished_submission_keeps_the_result_of_a_later_call() {
    Player::start(
        "pipeline r; t needs=r
         submit b
         submit a,b
         claim
         pipeline r; t needs=r reduce=wait
         submit b
         report
         check",
    );
}

#[test]
fn a_restored_reduce_keeps_the_result_of_a_later_call_with_other_inputs() {
    Player::start(
        "pipeline p; q needs=p reduce=wait
         submit a,b
         pipeline p; q needs=p
         submit b
         pipeline p; q needs=p reduce=wait
         submit a
         check",
    );
}

#[test]
fn a_former_reduce_keeps_the_result_of_a_later_call_with_other_inputs() {
    Player::start(
        "pipeline q reduce=wait; p needs=q reduce=wait run=sum
         submit b
         work 3 failing p
         pipeline q reduce=wait; p needs=q
         submit a
         check",
    );
}

#[test]
fn the_file_of_a_former_reduce_is_not_obsolete_if_an_input_has_published_it() {
    Player::start(
        "pipeline r reduce=wait run=sum
         submit b
         work 4 failing r
         pipeline r run=sum
         submit b
         check",
    );
}

#[test]
fn a_reduce_without_a_command_collects_again_after_all_its_inputs_had_failed() {
    Player::start(
        "pipeline p; q needs=p reduce=skip no-command; r needs=q
         submit b
         work 3 failing p
         check",
    );
}

#[test]
fn a_join_after_a_reduce_without_a_command_gets_the_result_of_a_retried_input() {
    Player::start(
        "pipeline p; q needs=p reduce=skip no-command; r needs=q; t needs=r join=skip
         submit a,b
         work 9 failing p
         check",
    );
}
