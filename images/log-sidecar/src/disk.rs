//! The log files of this machine: [`local`] implements the traits of [`tailing::disk`].

mod archive_format;
mod compare;
mod compressed;
mod hole;
pub(crate) mod local;
mod members;
mod metadata;
mod missed;
pub(crate) mod mounts;
mod offset_reader;
pub(crate) mod readers;
mod saved_holes;
mod space;
mod text_end;
mod text_files;
pub(crate) mod unfinished;
mod writers;

#[cfg(test)]
mod tests;
