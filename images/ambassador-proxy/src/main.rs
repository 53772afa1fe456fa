//! Starts the proxy. All other code is in the library.

use std::process::ExitCode;

use management::commit;

// The proxy uses the system's allocator. mimalloc keeps freed buffers for a second, so that the process needed five
// times as much memory as `--memory-max` (docs/contributing/design-decisions.md).

fn main() -> ExitCode {
    commit::set(commit::of_build!());
    ambassador_proxy::app::main()
}
