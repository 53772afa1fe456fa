//! Without a build script, cargo does not look at the features of build dependencies.

// The dependencies are only there for their features.
use {syn as _, syn_2 as _};

fn main() {}
