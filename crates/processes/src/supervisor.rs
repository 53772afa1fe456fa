//! Sets up a supervisor. A supervisor is a second process of an image's binary, which runs between the image and
//! a command, and ends all processes of that command.

use std::io;

use rustix::process::{getpid, set_child_subreaper};

/// First argument of a process that is a supervisor.
pub const NAME: &str = "supervise";

/// Names this process, and makes it the parent of every descendant whose parent exits, so that daemons are found too.
///
/// # Errors
/// The kernel refuses `PR_SET_CHILD_SUBREAPER`.
pub fn take_role() -> io::Result<()> {
    // The kernel would name this process `exe`, after the link through which it was started.
    let _ = rustix::thread::set_name(c"supervise");
    Ok(set_child_subreaper(Some(getpid()))?)
}
