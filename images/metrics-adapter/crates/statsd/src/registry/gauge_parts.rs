//! Updates the parts of a summed gauge within the registry's limits.

use super::cell::Cell;
use super::gauge_sum::{GaugeChange, GaugeSum, expiry};
use super::{MonotonicSecs, Refused, Registry, SeriesId};

impl Registry {
    /// Changes one part of a gauge, whose value is then the sum of its parts. `part` tells the parts apart. Nothing
    /// happens if the series has gone or is not a gauge.
    ///
    /// # Errors
    /// [`Refused::Limit`] if the part is new, and there is no memory for it or the gauge has as many parts as a metric
    /// may have series.
    pub fn change_part(
        &mut self,
        id: SeriesId,
        part: &str,
        change: GaugeChange,
        now: MonotonicSecs,
    ) -> Result<(), Refused> {
        self.remove_expired_parts(id, now);
        let has_room = self.has_room(GaugeSum::bytes_for([part, ""]), 0);
        let parts_max = self.limits.family_series_max;
        let Some(slot) = self.touch(id, now) else {
            return Ok(());
        };
        let expires_at = expiry(now, slot.ttl);

        if let Cell::Gauge(value) = slot.cell {
            if !has_room {
                return Err(Refused::Limit);
            }
            let mut sum = GaugeSum::default();
            if value != 0.0 {
                sum.change("", GaugeChange::Set(value), expires_at);
            }
            slot.cell = Cell::GaugeSum(Box::new(sum));
        }
        let Cell::GaugeSum(sum) = &mut slot.cell else {
            return Ok(());
        };

        let is_known = part.is_empty() || sum.contains(part);
        let result = if is_known || (has_room && sum.len() < parts_max) {
            sum.change(part, change, expires_at);
            Ok(())
        } else {
            Err(Refused::Limit)
        };
        self.recount(id.index);
        result
    }

    fn remove_expired_parts(&mut self, id: SeriesId, now: MonotonicSecs) {
        if let Some(slot) = self.touch(id, now)
            && let Cell::GaugeSum(sum) = &mut slot.cell
            && sum.may_have_expired_parts(now)
        {
            sum.remove_expired(now);
            self.recount(id.index);
        }
    }

    /// Changes the part of a sum that has no dropped label, for which no limit applies.
    #[cold]
    pub(super) fn change_unnamed_part(
        &mut self,
        id: SeriesId,
        change: GaugeChange,
        now: MonotonicSecs,
    ) {
        let _ = self.change_part(id, "", change, now);
    }
}
