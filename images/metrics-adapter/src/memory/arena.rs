//! Makes all threads allocate from one arena.
//!
//! By default, glibc gives threads arenas of their own, and memory that is freed in one arena is lost to the others.
//! An input that is replaced, evicted or scraped on another thread would then need its memory again.

/// Must be called before the first thread starts.
#[cfg(target_env = "gnu")]
#[expect(unsafe_code, reason = "MALLOC_ARENA_MAX would work only in the image")]
pub(super) fn use_one() {
    // SAFETY: The call takes two numbers and sets a limit, under the allocator's own lock.
    unsafe { nix::libc::mallopt(nix::libc::M_ARENA_MAX, 1) };
}

/// Does nothing, because other C libraries have no such setting.
#[cfg(not(target_env = "gnu"))]
pub(super) fn use_one() {}
