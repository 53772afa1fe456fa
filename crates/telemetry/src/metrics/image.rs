//! Holds the callback that reads the metrics of an image.

use std::fmt;
use std::sync::{Arc, OnceLock};

use super::Families;

type Read = dyn Fn(&mut Families) + Send + Sync;

/// The metrics that only one image has. Clones of this value share the callback.
#[derive(Clone, Default)]
pub struct ImageMetrics(Arc<OnceLock<Box<Read>>>);

impl ImageMetrics {
    /// Sets the callback that reads the metrics. Only the first call has an effect.
    pub fn set(&self, read: impl Fn(&mut Families) + Send + Sync + 'static) {
        self.0.get_or_init(|| Box::new(read));
    }

    /// Reads the metrics that have samples, and writes them in Prometheus' text format, sorted by name.
    #[must_use]
    pub fn text(&self) -> Vec<u8> {
        let mut families = Families::default();
        if let Some(read) = self.0.get() {
            read(&mut families);
        }
        families.sort();
        families.text()
    }
}

impl fmt::Debug for ImageMetrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ImageMetrics")
            .finish_non_exhaustive()
    }
}
