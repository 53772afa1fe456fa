//! Notifications: a command or a webhook for each submission that has ended, and each item that was dead-lettered.
//!
//! The queue stores the events together with the changes that cause them. This module delivers them, so
//! that neither a slow webhook nor a restart loses one.

mod deliver;
mod webhook;

pub(crate) use self::deliver::{Notifier, send_with_retries};
pub(crate) use self::webhook::NotifyProxy;
