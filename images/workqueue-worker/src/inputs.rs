//! Finds the inputs of `submit` and `run --each`: the files of a directory, or the rows of a table.

pub(crate) mod rows;
pub(crate) mod walk;
