//! Gives the simulated lines dates, and checks that each line is in the directory of its date.

use std::io::Read;

use timestamps::{WallMs, WallNs};

use super::world::World;
use crate::generation::{Compression, date};
use crate::period::{LineClock, Timestamps};
use crate::timeline::LogName;

/// Takes the day of a line from its number.
pub(super) struct Numbers;

impl Timestamps for Numbers {
    fn clock(&self, _: LogName<'_>, _: &[u8], _: WallNs) -> LineClock {
        Box::new(|line| Some(WallMs::new(u64::from(day(line)?) * 86_400_000)))
    }
}

/// The day of a line such as `/logs/a.log-m17-xxx`. Some lines name no day, and some an earlier one.
fn day(line: &[u8]) -> Option<u32> {
    let (_, rest) = std::str::from_utf8(line).ok()?.split_once(".log-m")?;
    let number: u32 = rest.split_once('-')?.0.parse().ok()?;
    if number.is_multiple_of(7) {
        return None;
    }
    let days_late = if number.is_multiple_of(41) { 3 } else { 0 };
    Some(5 + number / 25 - days_late)
}

/// Panics if a line is in the directory of another day.
pub(super) fn check_dirs(world: &World) {
    for (key, object) in world.objects() {
        let mut text = String::new();
        let mut content = Compression::Zstd.decompress(&object[..]).unwrap();
        content.read_to_string(&mut text).unwrap();
        for line in text.lines() {
            let is_at_home = day(line.as_bytes()).is_none_or(|day| key.starts_with(&date(day)));
            assert!(is_at_home, "{key} has {}", line.replace('x', ""));
        }
    }
}
