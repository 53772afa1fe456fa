//! Collects metrics and writes them in the exposition formats of Prometheus.

mod encode;
mod families;
mod format;
mod image;
mod latency;
#[cfg(test)]
mod tests;

pub use families::{Families, Metric, Number, Sample};
pub use format::Format;
pub use image::ImageMetrics;
pub use latency::Latency;
