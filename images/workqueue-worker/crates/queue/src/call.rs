//! Decides what a call submits, waits for and prunes, and its result.
//!
//! A *call* is one use of a front end: `submit`, one scan of its watcher, `make`, or `run --each`. The front end asks
//! [`decide`] for the next [`Step`], takes that step, and notes in [`Facts`] what it has learned. So front ends only
//! gather facts, send requests and print, and the simulation covers all of their rules.

mod conclusion;
mod facts;
mod plan;
mod request;
mod restart;
mod waiting;

pub use self::conclusion::{CallResult, Conclusion, Finding, Pruning};
pub use self::facts::{Ending, Facts, KnownInput, KnownSubmission};
pub use self::plan::{Batch, InputKeys, Payload, Plan};
pub use self::request::{Call, CallRequest, FrontEnd, QueueSetup, Refusal, Repeat};
pub use self::restart::{Reason, Restart};
pub use self::waiting::Awaited;
use crate::id::SubmissionName;

/// The next step of a front end. Each step names the member or method of [`Facts`] with which the front end notes the outcome.
#[derive(Debug)]
pub enum Step {
    /// Ask what the queue knows about the inputs, and upload those whose blobs are missing: [`Facts::note_lookup`].
    LookUp,
    /// Send these batches, which restart the inputs that have failed for a missing blob: [`Facts::note_repair`].
    Repair(Vec<Batch>),
    /// Look for inputs of which this interrupted submission has another version: `changed_inputs`.
    FindChangedInputs(SubmissionName),
    /// Send the batches of this plan: `receipt`.
    Submit(Plan),
    /// Ask what the queue knows about the inputs now: `after`.
    LookUpAgain,
    /// Restart the items that have ended without a usable result: `has_restarted`.
    Restart(Restart),
    /// Cancel all unfinished items but these: `has_cancelled_others`.
    CancelOthers(Awaited),
    /// Wait until these items have ended: `ending`.
    Wait(Awaited),
    /// Report this conclusion, and exit.
    Finish(Conclusion),
}

/// Returns the first step of a call that the facts do not show as taken.
///
/// # Errors
/// The queue cannot do what the call asks for, or the call would mix up submissions. Nothing was submitted then.
pub fn decide(call: &Call, facts: &Facts) -> Result<Step, Refusal> {
    if facts.ending.is_some() {
        return Ok(Step::Finish(conclusion::conclude(call, facts)));
    }
    if call.request.front_end == FrontEnd::Each {
        return Ok(decide_for_each(call, facts));
    }

    let Some(before) = &facts.before else {
        call.ensure_supported()?;
        return Ok(Step::LookUp);
    };
    let Some(receipt) = &facts.receipt else {
        return decide_submission(call, facts, before);
    };

    if call.request.front_end == FrontEnd::Watch
        && !facts.has_restarted
        && let Some(restart) = Restart::of_returned_versions(call, before)
    {
        return Ok(Step::Restart(restart));
    }
    if !call.waits() {
        return Ok(Step::Finish(conclusion::conclude(call, facts)));
    }

    let Some(after) = &facts.after else {
        return Ok(Step::LookUpAgain);
    };
    let awaited = Awaited::of(call, facts, &receipt.run, after);
    if !facts.has_restarted && call.replaces() && call.counted(before).next().is_some() {
        let restart = Restart::of_all_inputs(call, facts, after, &awaited);
        return Ok(Step::Restart(restart));
    }
    if call.request.front_end == FrontEnd::Make && !facts.has_cancelled_others {
        return Ok(Step::CancelOthers(awaited));
    }
    Ok(Step::Wait(awaited))
}

/// Decides the steps up to and including the submission.
fn decide_submission(
    call: &Call,
    facts: &Facts,
    before: &[KnownSubmission],
) -> Result<Step, Refusal> {
    let repairs: Vec<Batch> = before
        .iter()
        .filter_map(|it| plan::repair(call, it))
        .collect();
    if !repairs.is_empty() {
        return Ok(Step::Repair(repairs));
    }

    let submission = plan::choose_submission(call, before)?;
    if plan::may_mix_versions(call, before, &submission) {
        let Some(changed) = &facts.changed_inputs else {
            return Ok(Step::FindChangedInputs(submission));
        };
        if let Some(input) = changed.first() {
            return Err(Refusal::ChangedInput {
                interrupted: submission,
                input: input.clone(),
            });
        }
    }

    Ok(Step::Submit(match call.request.front_end {
        FrontEnd::Watch => Plan::for_watcher(call, facts, before, &submission),
        _ => Plan::for_all_inputs(call, facts, before, &submission),
    }))
}

/// `run --each` has one stage and sends no content, so it submits all inputs without asking for them first.
fn decide_for_each(call: &Call, facts: &Facts) -> Step {
    let Some(receipt) = &facts.receipt else {
        return Step::Submit(Plan::for_each(call, facts));
    };
    if receipt.new < facts.inputs as u64 && !facts.has_restarted {
        return Step::Restart(Restart::for_each(call, facts));
    }
    Step::Wait(Awaited::default())
}
