//! The log files of this machine: [`local`] implements the traits of [`tailing::disk`].

mod archive_format;
mod compare;
mod hole;
pub(crate) mod local;
pub(crate) mod mounts;
mod packed;
mod text_end;
mod writers;

#[cfg(test)]
mod tests;
