//! The binary; everything is in the library.

use std::process::ExitCode;

use management::commit;

fn main() -> ExitCode {
    commit::set(commit::of_build!());
    log_sidecar::app::main()
}
