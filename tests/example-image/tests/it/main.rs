//! Tests the management interface from outside: through its ports, and with the example image as a process.

mod config;
mod conformance;
mod ctl;
mod health;
mod lifecycle;
mod logs;
mod process;
mod reload;
mod requests;
mod security;
mod support;
mod termination;
mod verdict;
