//! The binary; everything is in the library.

use std::process::ExitCode;

use management::commit;

// The system's allocator, unlike elsewhere: what allocates here is rare (a new series, a scrape),
// and mimalloc kept 5 MB more of 10,000 series (docs/contributing/design-decisions.md).

fn main() -> ExitCode {
    commit::set(commit::of_build!());
    metrics_adapter::app::main()
}
