//! The first example of the README, `compose/first/compose.yml`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Result;
use testing::http;

use crate::wait;

const COUNTED_WITHIN: Duration = Duration::from_secs(60);

/// Waits until the application has sent an order, and returns the line of `/metrics` that counts the orders.
///
/// # Errors
/// The line does not appear in time.
pub fn orders(page: SocketAddr) -> Result<String> {
    wait::until("an order in /metrics", COUNTED_WITHIN, || {
        let text = http::get(page, "/metrics")?.text();
        Ok(text
            .lines()
            .find(|line| line.starts_with("orders "))
            .map(str::to_owned))
    })
}
