//! Collects the facts of the image's service, without letting a frozen worker block the management thread.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::facts::growth::Growth;
use crate::facts::{Facts, Level};

/// How long the status waits for the facts.
const GATHERED_WITHIN: Duration = Duration::from_secs(3);

pub(crate) const FIND_THE_HANG: &str =
    "`ctl threads` shows where the process hangs; restart it if that does not end";

type Source = Arc<dyn Fn(&mut Facts) + Send + Sync>;

/// The functions with which the parts of an image add their facts to the status.
#[derive(Default)]
pub struct FactSources {
    sources: Mutex<Vec<Source>>,
    growth: Arc<Growth>,
    /// Held while the sources run, so that a source that hangs takes only one thread.
    running: Arc<tokio::sync::Mutex<()>>,
}

impl FactSources {
    /// Adds a source, which runs after the earlier ones on a thread for blocking calls.
    pub fn add(&self, source: Source) {
        self.sources.lock().push(source);
    }

    /// Returns the present facts, or a warning if the sources take too long.
    pub(crate) async fn gather(&self) -> Facts {
        self.gather_within(GATHERED_WITHIN).await
    }

    async fn gather_within(&self, time_limit: Duration) -> Facts {
        if let Ok(Some(facts)) = tokio::time::timeout(time_limit, self.run_sources()).await {
            return facts;
        }
        let mut facts = Facts::default();
        let cause = "not known, because the process hangs or is overloaded";
        facts.report(Level::Warning, "service", cause, FIND_THE_HANG);
        facts
    }

    /// Returns `None` if a source has panicked.
    async fn run_sources(&self) -> Option<Facts> {
        let sources = self.sources.lock().clone();
        let running = Arc::clone(&self.running).lock_owned().await;
        let mut facts = Facts {
            growth: Arc::clone(&self.growth),
            ..Facts::default()
        };
        let task = tokio::task::spawn_blocking(move || {
            for source in sources {
                source(&mut facts);
            }
            drop(running);
            facts
        });
        task.await.ok()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn a_source_that_hangs_gives_a_warning_and_is_not_called_again_meanwhile() {
        let frozen = Arc::new(Mutex::new(()));
        let calls = Arc::new(AtomicUsize::new(0));
        let sources = FactSources::default();
        let awaited = Arc::clone(&frozen);
        let counter = Arc::clone(&calls);
        sources.add(Arc::new(move |facts| {
            counter.fetch_add(1, Ordering::SeqCst);
            drop(awaited.lock());
            facts.note("servers", "3");
        }));
        let runtime = resource_limits::blocking::runtime(4).unwrap();

        let guard = frozen.lock();
        for _ in 0..3 {
            let facts = runtime.block_on(sources.gather_within(Duration::from_millis(10)));
            assert_eq!(facts.level, Level::Warning);
        }
        drop(guard);

        let facts = runtime.block_on(sources.gather_within(Duration::from_hours(1)));
        assert_eq!(facts.facts[0].value, "3");
        assert_eq!(calls.load(Ordering::SeqCst), 2);
    }
}
