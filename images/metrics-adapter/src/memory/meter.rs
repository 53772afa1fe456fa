//! Counts the memory of one pass over the beans of a JVM.
//!
//! After an eviction, the pass keeps nothing but counts on. The finding can then name the needed memory, and later
//! scrapes can fail before they read the beans.

use jmx_rules::Scrape;

use super::{Account, Evicted, Usage};

#[derive(Debug)]
pub(crate) struct Meter<'a> {
    account: &'a Account,
    /// The memory for the beans, without their samples.
    base: Usage,
    beans: usize,
    counted_beans: usize,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(account: &'a Account, base: Usage, beans: usize) -> Result<Self, Evicted> {
        account
            .charge_blocking(base)
            .inspect_err(|_| account.remember_eviction())?;
        Ok(Self {
            account,
            base,
            beans,
            counted_beans: 0,
        })
    }

    /// Must be called after each bean.
    pub(crate) fn count(&mut self, scrape: &mut Scrape<'_>) {
        self.counted_beans += 1;
        let series = Usage::of_rules(scrape.size());
        // Without a forecast, a large JVM would displace smaller inputs on its way to its own eviction.
        let forecast = self.base + series.scaled(self.beans, self.counted_beans);
        self.account.set_forecast(forecast);
        if self.account.charge_blocking(self.base + series).is_err() {
            scrape.discard();
        }
    }

    pub(crate) fn finish(self) -> Result<(), Evicted> {
        self.account.set_forecast(Usage::default());
        self.account
            .ensure_kept()
            .inspect_err(|_| self.account.remember_eviction())
    }
}
