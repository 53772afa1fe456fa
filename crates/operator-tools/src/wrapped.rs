//! The program that an image stands for, whose threads, connections and metrics are reported beside the image's own.

use std::sync::{Arc, OnceLock};

/// The program that an image stands for. The methods run on threads for blocking calls.
pub trait Wrapped: Send + Sync {
    /// The processes of the program. Thread dumps, profiles and network statistics include them.
    fn processes(&self) -> Vec<u32>;

    /// Adds the program's own metrics to an exposition in Prometheus' text format.
    fn merge_metrics(&self, exposition: String) -> String;
}

/// The wrapped program of this process. Most images have none.
#[derive(Default)]
pub struct WrappedProgram(OnceLock<Arc<dyn Wrapped>>);

impl WrappedProgram {
    /// Names the program. Only the first call has an effect.
    pub fn set(&self, program: Arc<dyn Wrapped>) {
        self.0.get_or_init(|| program);
    }

    pub(crate) fn get(&self) -> Option<&Arc<dyn Wrapped>> {
        self.0.get()
    }

    /// The processes of the program. This reads many files.
    pub(crate) fn processes(&self) -> Vec<u32> {
        self.get().map_or_default(|program| program.processes())
    }
}
