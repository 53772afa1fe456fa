//! Replaces the placeholders of a command, such as `{in}`, so that a file name never becomes code.
//!
//! Most programs take an argument as it is, so a file name may have any bytes there. Other arguments are
//! programs themselves, such as the text in `sh -c 'gzip < {in} > {out}.gz'`:
//!
//! - In shell text, a variable gets the value, and the variable replaces the placeholder.
//! - In other languages, a file name that could change the program is an error.
//!
//! Reading order: `fill` (the replacement), `interpreter` (which arguments are programs), `shell` and `code` (where
//! a placeholder stands in shell text and in other languages), `outputs` (the files that a command names), and
//! `parallel` (commands that are written as for GNU parallel). The crate reads no file and starts no process.

mod code;
mod fill;
mod interpreter;
mod outputs;
mod parallel;
mod shell;
mod sqlite;

pub use fill::{NameInProgram, Values, fill, fill_argument};
pub use outputs::{has_program, named_outputs, outputs};
pub use parallel::{missing_placeholder, with_shell};

#[cfg(test)]
mod tests;
