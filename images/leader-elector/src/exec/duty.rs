//! Holds the events that a leader watches while its command runs or its job waits.

use super::leadership::Leadership;
use super::network::NetworkWatch;
use super::signals::Signals;

/// The leadership, and the other causes for which a leader stops.
pub(super) struct Duty<'d, 'l> {
    pub(super) leadership: &'d Leadership<'l>,
    pub(super) signals: &'d mut Signals,
    pub(super) network: &'d mut NetworkWatch,
}
