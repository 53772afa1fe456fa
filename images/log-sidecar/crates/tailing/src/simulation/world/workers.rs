//! Workers that keep their logs open and rarely write. The names of these logs differ in a number, as those of
//! rotated logs do, and the process cannot see the workers in `/proc`.

use std::path::PathBuf;

use super::{Bug, State, World};
use crate::disk::Writers;

pub(super) struct Worker {
    /// Index of the worker's log in `State::files`.
    file: usize,
    path: PathBuf,
    /// Whether the worker has written since the process started.
    pub(super) was_noticed: bool,
}

impl World {
    pub(in crate::simulation) fn start_workers(&self) {
        let mut state = self.state();
        for number in 1..=3 {
            let path = PathBuf::from(format!("/logs/w-{number}.log"));
            let file = state.create(&path, Vec::new());
            state.write_to(file, &path);
            // The worker's descriptor keeps the number of the file from being reused.
            state.files[file].open += 1;
            state.workers.push(Worker {
                file,
                path,
                was_noticed: false,
            });
        }
    }
}

impl State {
    /// Lets each worker write about twice a minute. Sometimes another program deletes a worker's log.
    pub(super) fn run_workers(&mut self) {
        for number in 0..self.workers.len() {
            self.begin_event();
            let file = self.workers[number].file;
            let path = self.workers[number].path.clone();
            if self.rng.one_in(30) {
                self.write_to(file, &path);
                self.workers[number].was_noticed = true;
            }

            // A deleted file is lost unless the process has it open and does not crash.
            let is_followed = self.files[file].open > 1 && self.crashes_left == 0;
            if is_followed && self.rng.one_in(60) {
                self.print(|| format!("file {file} is deleted while it is open"));
                self.paths.remove(&path);
                self.files[file].links = 0;
            }
        }
    }

    /// Returns what the process can observe of the writers of a file.
    pub(super) fn writers(&self, file: usize) -> Writers {
        if self.bug == Some(Bug::NameAlone) {
            return Writers::Gone;
        }
        match self.workers.iter().find(|worker| worker.file == file) {
            Some(worker) if worker.was_noticed => Writers::Likely,
            Some(_) => Writers::Unknown,
            // Other applications open their logs for each write. Half of these files were closed unobserved.
            None if file.is_multiple_of(2) => Writers::Gone,
            None => Writers::Unknown,
        }
    }
}
