//! Tests the built program. Where it must behave as nutcracker, the real nutcracker runs beside it.

#![expect(
    clippy::print_stdout,
    reason = "seeds are shown with the failure of a test"
)]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod beside;
mod cli;
mod clients;
mod config;
mod dns;
mod ejection;
mod fault;
mod limits;
mod management;
mod offered;
mod pause;
mod placement;
mod readme;
mod refusals;
mod reload;
mod shutdown;
mod support;
mod twemproxy;
