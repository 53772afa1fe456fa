//! Finds out how this process was started, because `docker compose run` gives a command the flags of its service.

use std::fs;
use std::path::Path;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Launch {
    /// A container engine or an init system has started the process without standard input.
    Service,
    /// The container has standard input, which `docker compose run` opens even with `-T` or `--detach`.
    Attached,
    /// Another program has started the process, such as a shell or `docker exec`.
    Nested,
}

impl Launch {
    pub(super) fn of_this_process() -> Self {
        if !is_main_process() {
            Self::Nested
        } else if fs::read_link("/proc/self/fd/0")
            .is_ok_and(|input| input != Path::new("/dev/null"))
        {
            Self::Attached
        } else {
            Self::Service
        }
    }
}

fn is_main_process() -> bool {
    match std::os::unix::process::parent_id() {
        // If the containers of a pod share their PID namespace, PID 1 belongs to another container.
        0 => {
            std::process::id() == 1
                || fs::read("/proc/1/cgroup").ok() != fs::read("/proc/self/cgroup").ok()
        }
        parent => parent == 1,
    }
}
