//! Reports the sizes of all binaries. They are measured together, because most of each is code that all images share.

use anyhow::{Context, Result};

use crate::report::{Report, Section, megabytes};
use crate::{Bench, root};

/// Each image, with the limit of its size in megabytes.
const LIMITS: [(&str, f64); 7] = [
    ("ambassador-proxy", 8.0),
    ("container-init", 8.0),
    ("leader-elector", 8.0),
    ("log-sidecar", 12.0),
    ("metrics-adapter", 10.0),
    ("scatter-gather", 8.0),
    ("workqueue-worker", 12.0),
];

pub(crate) fn run(_: &Bench, report: &mut Report) -> Result<()> {
    let mut section = Section::new("Size of the binary", &["image", "MB", "limit"]);
    section.note("Each binary is static, and has the names of its functions for thread dumps. One MB is 1,000,000 bytes.");
    for (image, limit) in LIMITS {
        let path = root().join("dist").join(image);
        let file = path
            .metadata()
            .with_context(|| format!("read {}", path.display()))?;
        report.limited(
            &mut section,
            image,
            &[megabytes(file.len())],
            Some(limit),
            " MB",
        );
    }
    report.add(section);
    Ok(())
}
