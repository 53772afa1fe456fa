//! Follows log files through rotation and saves each of their bytes: the core of log-sidecar.
//!
//! The crate saves byte ranges, not events. The log file is the buffer, the key of an object is the offset at which
//! its content begins, and the store is the record of what is saved. A crash at any moment therefore neither loses
//! nor duplicates a line.
//!
//! Reading order: [`disk`] and [`store`] (the traits for files and objects), [`digest`] and [`fingerprint`] (hashes of
//! content), [`generation`] (the content of a file until it is rotated), [`tail`] (rotation), [`object`] and
//! [`seal`] (the format of objects), [`period`] and [`timeline`] (the times of the lines), [`save`] (the upload
//! protocol), [`journal`] (the state that survives a crash), [`archive`] (listing what is saved) and [`recovery`]
//! (restoring a lost journal). Files, requests, threads and clocks belong to the caller, so a simulation can play any
//! order of events.

pub mod disk;
pub mod store;

pub mod digest;
pub mod fingerprint;
pub mod generation;
pub mod key_template;
pub mod tail;

pub mod journal;
pub mod object;
pub mod period;
pub mod save;
pub mod seal;
pub mod timeline;

pub mod archive;
pub mod recovery;

#[cfg(test)]
mod simulation;
