//! Counts the memory of one pass over the beans of a JVM.
//!
//! Each JVM is read on its own thread, and the allocator keeps freed memory for the thread that has used it. Evicting a
//! JVM that has grown large would therefore free little for the others. So a pass that grows far beyond the previous
//! one keeps nothing, and only measures. If the measured size fits, the beans are read again.

use jmx_rules::Scrape;

use crate::memory::{Account, Allowance, Evicted, Usage};

/// Whether a pass has kept its samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pass {
    Complete,
    Measuring,
}

#[derive(Debug)]
pub(super) struct Meter<'a> {
    account: Option<&'a Account>,
    /// The memory for the beans, without their samples.
    beans: Usage,
    /// `None` without a memory limit.
    allowance: Option<Allowance>,
    pass: Pass,
}

impl<'a> Meter<'a> {
    pub(super) fn new(account: Option<&'a Account>, beans: Usage) -> Result<Self, Evicted> {
        let meter = Self {
            account,
            beans,
            allowance: account.and_then(Account::allowance),
            pass: Pass::Complete,
        };
        meter.charge(beans)?;
        Ok(meter)
    }

    /// Whether an earlier pass has shown that the JVM fits.
    pub(super) fn is_reserved(&self) -> bool {
        self.allowance.is_none_or(|it| it.reserved_bytes > 0)
    }

    /// Must be called after each bean.
    pub(super) fn count(&mut self, scrape: &mut Scrape<'_>) {
        let usage = self.usage(scrape);
        let is_allowed = self.allowance.is_none_or(|it| it.covers(usage));
        if self.pass == Pass::Complete && (!is_allowed || self.charge(usage).is_err()) {
            self.pass = Pass::Measuring;
        }
        if self.pass == Pass::Measuring {
            scrape.discard();
        }
    }

    /// Reserves the memory for the whole pass.
    pub(super) fn finish(self, scrape: &Scrape<'_>) -> Result<Pass, Evicted> {
        if let Some(account) = self.account {
            account.reserve_blocking(self.usage(scrape))?;
        }
        Ok(self.pass)
    }

    fn usage(&self, scrape: &Scrape<'_>) -> Usage {
        self.beans + Usage::of_rules(scrape.size())
    }

    fn charge(&self, usage: Usage) -> Result<(), Evicted> {
        self.account
            .map_or(Ok(()), |account| account.charge_blocking(usage))
    }
}
