//! Compares the files that the rows of `run --each` name with the queue's records, and updates those.

use std::collections::HashMap;

use anyhow::Result;
use queue::{IDS_MAX, Submission, Submitted, ask};

use super::{Each, Planned};
use crate::inputs::named_files::Commands;
use crate::rerun::left_behind::explain_left_behind;
use crate::server::broker::Broker;

impl Each {
    /// Gives the rows their fingerprints, and marks those whose files have changed.
    pub(crate) fn compare_rows(&mut self, planned: &[Planned], broker: &Broker) -> Result<()> {
        let Some(rows) = &mut self.rows else {
            return Ok(());
        };
        explain_left_behind(rows.iter(), std::slice::from_ref(&self.output));

        if self.named_files.is_empty() {
            return Ok(());
        }

        let mut ended_at = HashMap::new();
        for some in planned.chunks(IDS_MAX) {
            let ids = some.iter().map(|it| it.id.clone()).collect();
            let known = broker.ask_blocking(ask::Known(ids))?.submitted;
            let known: HashMap<_, _> = known.iter().map(|item| (&item.id, item)).collect();
            for item in known.values() {
                if !ended_at.contains_key(&item.run) {
                    let submission =
                        broker.ask_blocking(ask::SubmissionStatus(item.run.clone()))?;
                    ended_at.insert(item.run.clone(), submission.changed_at);
                }
            }
            for (id, index) in some.iter().filter_map(|it| Some((&it.id, it.row_index()?))) {
                let earlier = known.get(id).map(|item| match item.left {
                    0 => (
                        item.fingerprint.as_str(),
                        Commands::EndedAt(ended_at[&item.run]),
                    ),
                    _ => (item.fingerprint.as_str(), Commands::Unfinished),
                });
                rows[index].files = self.named_files.compare(&rows[index].meta(), earlier);
            }
        }
        Ok(())
    }

    /// Records the files as the commands of this call have left them. Returns whether rows have lost files.
    pub(crate) async fn update_rows(&self, broker: &Broker) -> Result<bool> {
        let rows = self
            .rows
            .iter()
            .flatten()
            .enumerate()
            .filter(|(_, row)| !row.files.fingerprint.is_empty());
        let rows = rows.map(|(index, row)| (index, row.meta(), row.files.fingerprint.clone()));
        for some in self.named_files.after_commands(rows).chunks(IDS_MAX) {
            let items = some.iter().map(|(index, fingerprint)| Submitted {
                fingerprint: fingerprint.to_string(),
                ..self.without_fingerprint(&self.plan_row(*index))
            });
            let submission = Submission {
                items: items.collect(),
                ..Submission::default()
            };
            broker.ask(ask::Submit(submission)).await?;
        }
        Ok(self.named_files.explain_lost())
    }
}
