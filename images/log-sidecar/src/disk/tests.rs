//! Tests the core with the files of a real directory: their times, their inode numbers and their writers.

mod copies;
mod counters;
mod deleting;
mod growing_gzip;
mod ignoring;
mod objects;
mod streams;
mod volume;
