//! The binary; everything is in the library.

use std::process::ExitCode;

use management::{commit, huge_pages};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    huge_pages::disable();
    commit::set(commit::of_build!());
    workqueue_worker::app::main()
}
