//! The entry point of the binary; all other code is in the library.
//!
//! This image uses the allocator of the C library, because it allocates little and must start in microseconds.

use std::process::ExitCode;

use management::commit;

fn main() -> ExitCode {
    commit::set(commit::of_build!());
    container_init::app::main()
}
