//! Measures idle memory.

use std::time::Duration;

use anyhow::Result;

use super::leaves::{Leaves, Work};
use super::roots::Root;
use crate::machine::pause;
use crate::report::{Report, Section, megabytes};
use crate::{Bench, usage};

/// Measures scatter-gather only.
pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let program = &bench.programs[0];
    let mut section = Section::new("Footprint", &["", program.name, "limit"]);
    section.note("Memory is anonymous resident memory (`RssAnon`).");

    let leaves = Leaves::start(1, Work::Timer(Duration::ZERO))?;
    let running = Root::Ours(0).start(bench, leaves.ports[0], 16)?;
    pause(Duration::from_secs(2));
    let idle = megabytes(usage::anonymous(running.child.pid())?);
    report.limited(&mut section, "idle memory, MB", &[idle], Some(6.0), " MB");

    report.add(section);
    Ok(())
}
