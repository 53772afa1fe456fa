//! The log files of this machine: [`local`] implements the traits of [`tailing::disk`].

mod archive_format;
mod compare;
pub(crate) mod local;
pub(crate) mod mounts;
mod packed;
mod raw;
mod writers;

#[cfg(test)]
mod tests;
