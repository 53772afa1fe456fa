//! A queue whose files have no room when it starts.

use testing::{Child, Signal, child, wait};

use crate::harness::{Served, program};

#[test]
fn the_queue_waits_until_a_full_disk_has_free_space() {
    for is_stopped in [false, true] {
        let queue = Served::new("stages: {copy: {run: [cp, '{in}', '{out}']}}");
        let [config, state] = ["pipeline.yaml", "state"].map(|it| queue.dir.path(it));
        let (config, state) = (config.to_str().unwrap(), state.to_str().unwrap());
        let listen = queue.at.to_string();
        let serve = program(&[
            "serve", "--state", state, "--config", config, "--listen", &listen,
        ]);

        // The limit can be raised later, like the size of a disk.
        let mut child = Child::start(child::through(&["prlimit", "--fsize=4096:"], &serve));
        child.logged("the queue cannot be opened yet; trying again every second");
        if is_stopped {
            child.signal(Signal::SIGTERM);
            assert_eq!(child.end().code(), Some(0));
            continue;
        }

        let id = child.pid().as_raw().to_string();
        let raised = testing::needs::command("prlimit")
            .args(["--pid", &id, "--fsize=unlimited:"])
            .status();
        assert!(raised.unwrap().success());
        wait::until("the queue is served", || {
            testing::http::get(queue.at, "/v1/status").is_ok_and(|response| response.status == 200)
        });
    }
}
