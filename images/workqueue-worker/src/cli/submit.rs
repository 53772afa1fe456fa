//! `submit`: finds the inputs, and makes one call for them.

use anyhow::{Result, ensure};
use queue::ask;
use queue::call::{CallResult, Pruning, Reason};
use queue::name::hash;
use queue::pipeline::Pipeline;

use super::call::{CallState, PreviousIds};
use super::inputs::Input;
use super::wait::AwaitedItems;
use super::{Submitter, sources};
use crate::inputs::walk::print_skipped;
use crate::print::{count, explain};
use crate::rerun::exit_code;
use crate::rerun::obsolete::Examined;

impl Submitter {
    pub(super) async fn submit(&self) -> Result<u8> {
        if self.args.watch {
            return self.watch().await;
        }
        // This request makes the queue read its edited file, so it precedes the request for the pipeline.
        let contact = self.queue.client.ask(ask::Known(Vec::new())).await;
        let pipeline = match contact {
            Ok(_) => self.queue.ask_with_retries(&ask::Pipeline).await?,
            Err(_) => Pipeline::default(),
        };

        self.explain_prune(&pipeline);
        let mut inputs = sources::find(&self.args, &pipeline, &[]).await?;
        self.exclude_outputs(&mut inputs).await?;
        sources::add_flag_meta(&self.args, &mut inputs.files)?;
        print_skipped(&inputs.skipped);
        ensure!(
            !inputs.files.is_empty() || !inputs.is_incomplete(),
            "nothing was submitted, because no file can be read"
        );
        // A queue that cannot be reached at first is an error. Later the command waits for its return.
        contact?;

        let call = self.new_call(self.queue_setup().await?, &inputs);
        let call = self
            .enqueue(call, &mut inputs.files, PreviousIds::new())
            .await?;
        explain_known(&call, &inputs.files, self.args.wait);
        let conclusion = if self.args.wait {
            let awaited = AwaitedItems::new(&call.enqueued.awaited, &inputs.files);
            self.wait_and_conclude(&call, &awaited, &inputs).await?.0
        } else {
            let mut conclusion = call.enqueued.leave();
            if call.named_files.explain_lost() {
                conclusion.result = CallResult::Failure;
            }
            conclusion
        };
        self.report(&call, &conclusion, None).await?;
        self.explain_left_behind(&pipeline, &inputs.files);
        if conclusion.pruning != Pruning::Skip {
            let obsolete = self.obsolete(&inputs, Examined::Finished).await?;
            obsolete.settle(conclusion.pruning)?;
        }
        Ok(exit_code(conclusion.result))
    }
}

/// Explains why files are not processed and how they can be, and why others run again.
fn explain_known(state: &CallState, inputs: &[Input], waits: bool) {
    let mut skipped = state.enqueued.skipped();
    skipped.retain(|it| !state.restarted.inputs.contains(&hash(&inputs[it.index].id)));
    let failed = skipped.iter().filter(|it| it.has_failed).count() as u64;
    let outdated = skipped.iter().filter(|it| it.is_outdated).count() as u64;
    let finished = skipped.iter().filter(|it| it.has_ended).count() as u64;
    let flag = if waits { "--again" } else { "--wait" };
    if failed > 0 {
        explain(&format!(
            "dead-lettered earlier: {}; `logs` shows why. To retry, add --wait or use `requeue`",
            count(failed, "file")
        ));
    } else if outdated > 0 {
        explain(&format!(
            "processed before the pipeline was changed: {}. To recompute the results, add {flag}",
            count(outdated, "file")
        ));
    } else if finished > 0 {
        explain(&format!(
            "already processed, and not processed again: {}. To process them again, add --again",
            count(finished, "file")
        ));
    }

    for (reason, cause) in [
        (Reason::Failed, "an earlier attempt was dead-lettered"),
        (Reason::OutputDeleted, "published files were deleted"),
    ] {
        let items = state
            .restarted
            .reasons
            .values()
            .filter(|it| **it == reason)
            .count();
        if items > 0 {
            let items = count(items as u64, "item");
            explain(&format!("running {items} again, because {cause}"));
        }
    }
}
