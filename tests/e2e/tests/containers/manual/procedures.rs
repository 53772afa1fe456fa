//! Follows the manual's procedures that change or delete data, restarts everything, and checks the data again.
//!
//! docs/contributing/testing.md lists all such procedures with their tests.

mod ambassador_proxy;
mod volumes;
mod workqueue_worker;
