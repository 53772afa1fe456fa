//! Finds out whether every scraper has the last pushed samples, such as both of a pair of Prometheus servers.
//!
//! No scraper announces itself, so all of them are known only after a *round*: the time between two scrapes by one.

use std::collections::{BTreeSet, VecDeque};
use std::net::IpAddr;

const SCRAPES_MAX: usize = 64;

/// The latest complete scrapes, the newest first.
#[derive(Debug, Default)]
pub(crate) struct Scrapers(VecDeque<(Scraper, u64)>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Scraper {
    pub(crate) address: IpAddr,
    /// Whether the request had Prometheus's timeout header. A request by hand starts no round.
    pub(crate) is_periodic: bool,
}

impl Scrapers {
    /// Records a response with the values of this many pushed lines.
    pub(crate) fn add(&mut self, scraper: Scraper, lines: u64) {
        self.0.truncate(SCRAPES_MAX - 1);
        self.0.push_front((scraper, lines));
    }

    /// The most lines that any scraper has.
    pub(crate) fn shown_lines(&self) -> u64 {
        self.0.iter().map(|(_, lines)| *lines).max().unwrap_or(0)
    }

    /// Whether a scraper of the last round lacks some of these lines, or the first round has not ended.
    pub(crate) fn may_lack(&self, lines: u64) -> bool {
        let mut seen = BTreeSet::new();
        for (scraper, scraped) in &self.0 {
            if !seen.insert(scraper.address) {
                return false;
            }
            if *scraped < lines {
                return true;
            }
        }
        lines > 0 && self.0.iter().any(|(scraper, _)| scraper.is_periodic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_scrapers_of_a_round_need_the_last_lines() {
        for (scrapes, expected) in [
            (&[(1, 9)][..], true),
            (&[(1, 9), (1, 9)], false),
            (&[(1, 0), (1, 9)], false),
            (&[(1, 9), (2, 9)], true),
            (&[(1, 5), (2, 5), (1, 9)], true),
            (&[(1, 5), (2, 5), (1, 9), (2, 9)], false),
            // The second scraper has gone.
            (&[(1, 5), (2, 5), (1, 9), (1, 9)], false),
        ] {
            let mut scrapers = Scrapers::default();
            for (host, lines) in scrapes {
                let scraper = Scraper {
                    address: [10, 0, 0, *host].into(),
                    is_periodic: true,
                };
                scrapers.add(scraper, *lines);
            }
            assert_eq!(scrapers.may_lack(9), expected, "{scrapes:?}");
        }
    }
}
