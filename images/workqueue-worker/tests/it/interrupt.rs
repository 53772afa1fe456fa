//! Ctrl-C in the commands that a user waits for.

use std::fs::{self, File};

use rustix::process::{Pid, Signal, kill_process};
use testing::wait;

use crate::harness::{Dir, program};

#[test]
fn ctrl_c_names_the_running_file_and_a_second_one_stops_it() {
    for arguments in [
        &["run", "--each", "in", "out", "--", "sh", "job.sh"][..],
        &["make", "--config", "pipeline.yml", "in"],
    ] {
        let dir = Dir::new();
        dir.write("in/slow", "");
        dir.write("job.sh", "touch started; sleep 30; touch finished");
        dir.write("pipeline.yml", "stages: {job: {run: [sh, job.sh]}}");
        let terminal = nix::pty::openpty(None, None).unwrap();
        let mut call = program(&[&["--grace", "5m"], arguments].concat());
        call.current_dir(dir.path("")).env("PATH", "/usr/bin:/bin");
        call.stdin(terminal.slave)
            .stderr(File::create(dir.path("messages")).unwrap());
        let mut child = call.spawn().unwrap();
        wait::until("the command runs", || dir.path("started").exists());

        kill_process(Pid::from_child(&child), Signal::INT).unwrap();
        wait::until("the wait is explained", || {
            let messages = fs::read_to_string(dir.path("messages")).unwrap();
            messages.contains("waiting up to 5m for slow; press Ctrl-C again")
        });
        kill_process(Pid::from_child(&child), Signal::INT).unwrap();
        assert_eq!(child.wait().unwrap().code(), Some(3));
        assert!(!dir.path("finished").exists());
    }
}
