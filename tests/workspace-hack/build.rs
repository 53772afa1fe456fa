//! Without a build script, cargo does not look at the features of build dependencies.

fn main() {}
