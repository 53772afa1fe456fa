//! What the image does, seen from outside.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod attach;
mod behaviour;
mod blocked;
mod cli;
mod collector;
mod config_errors;
mod created;
mod explain;
mod facts;
mod flood;
mod hostile;
mod input_types;
mod jmx;
mod jvm;
mod jvm_metrics;
mod management;
mod memory;
mod networks;
mod openmetrics;
mod otlp;
mod pause;
mod probe;
mod prometheus;
mod pulled;
mod readme;
mod released;
mod rules;
mod saved_state;
mod secured;
mod statsd;
mod support;
mod transcripts;
mod unscraped;
mod verdict;
mod web;
