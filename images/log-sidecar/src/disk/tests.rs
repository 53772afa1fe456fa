//! Tests the core with the files of a real directory: their times, their inode numbers and their writers.

mod copies;
mod deleting;
mod objects;
mod volume;
