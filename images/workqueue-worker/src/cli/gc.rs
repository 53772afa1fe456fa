//! `gc`: removes items that ended long ago and the blobs that no item needs, or lists these blobs.

use anyhow::Result;
use queue::{Adoption, Collected, Leftover, ask};
use serde_json::json;

use super::QueueCommand;
use crate::config::GcArgs;
use crate::print;
use crate::print::count;

/// The step that frees the blobs which an imported queue has inherited.
pub(super) const ADOPTION_ADVICE: &str = "when the original queue is gone for good, and you have a new backup of this \
                                          one, free them with `workqueue-worker gc --adopt`";

impl QueueCommand {
    pub(super) async fn collect(&self, args: &GcArgs) -> Result<u8> {
        let adoption = args.adopt.then_some(Adoption { force: args.force });
        if args.dry_run {
            return self.list_leftovers(adoption).await;
        }
        let collected = match adoption {
            Some(adoption) => self.client.ask(ask::AdoptBlobs(adoption)).await?,
            None => self.client.ask(ask::Collect).await?,
        };
        let Collected {
            changed: items,
            blobs,
            bytes,
        } = collected;
        self.print_result(
            &format!("gc: items={items}"),
            &json!({"items": items, "blobs": blobs, "bytes": bytes}),
        )?;
        self.explain(&format!(
            "removed {} that had expired, and {} ({bytes} bytes) that no item needs",
            count(items, "item"),
            count(blobs, "blob")
        ));
        Ok(0)
    }

    async fn list_leftovers(&self, adoption: Option<Adoption>) -> Result<u8> {
        let leftovers = match adoption {
            Some(adoption) => self.client.ask(ask::LeftoversIfAdopted(adoption)).await?,
            None => self.client.ask(ask::Leftovers).await?,
        };
        if self.json {
            print::result(json!(leftovers))?;
            return Ok(0);
        }

        for Leftover { name, bytes } in &leftovers.removable {
            print::result(print::printable(&format!("remove {bytes} {name}")))?;
        }

        self.explain(&format!(
            "`gc` would remove {} ({} bytes) that no item needs",
            count(leftovers.blobs, "blob"),
            leftovers.bytes
        ));
        for dir in leftovers.inherited {
            self.explain(&format!(
                "`gc` would keep the blobs in {dir}, which this queue has inherited by `import`; {ADOPTION_ADVICE}"
            ));
        }
        for dir in leftovers.other_queues {
            self.explain(&format!(
                "`gc` would keep the directory {dir}, which belongs to another queue; if the state \
                 of that queue is gone, and no queue was imported from it, remove the directory with the tools of the store"
            ));
        }
        Ok(0)
    }

    /// Prints a sentence for people to standard error. Programs read the response from standard output.
    fn explain(&self, sentence: &str) {
        if !self.json {
            print::note(sentence);
        }
    }
}
