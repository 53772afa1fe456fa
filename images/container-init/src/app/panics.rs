//! Keeps a panic in the management interface from terminating this process, and with it the program.

use std::{panic, thread};

/// After this call, a thread that panics is reported and then sleeps for ever. Release builds abort the process only
/// after the panic hook has returned. `on_panic` gets the name of the thread. A panic of the calling thread stays
/// fatal.
pub(super) fn contain(on_panic: impl Fn(&str) + Send + Sync + 'static) {
    let caller = thread::current().id();
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |panic| {
        report(panic);

        let thread = thread::current();
        if thread.id() == caller {
            return;
        }
        on_panic(thread.name().unwrap_or_default());
        loop {
            thread::park();
        }
    }));
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{self, RecvTimeoutError};
    use std::time::Duration;

    use testing::{Child, child, wait};

    use super::*;

    const TEST: &str = "app::panics::tests::a_thread_that_panics_is_reported_and_never_unwinds";
    const IN_CHILD: &str = "in-child";

    /// The test harness cannot end while a thread sleeps in the panic hook, so the panic happens in a child process.
    #[test]
    fn a_thread_that_panics_is_reported_and_never_unwinds() {
        if std::env::args().any(|word| word == IN_CHILD) {
            return panic_in_thread();
        }
        let binary = std::env::current_exe().unwrap();
        let args = ["--exact", "--nocapture", TEST, IN_CHILD];
        let child = Child::start(child::command(binary, &args));

        let result = wait::until_some("the child has a result", || {
            let log = child.log();
            log.iter()
                .find_map(|line| Some(line.split_once("outcome: ")?.1.to_owned()))
        });
        assert_eq!(result, "broken sleeps");
    }

    fn panic_in_thread() {
        let (sender, names) = mpsc::channel();
        contain(move |name| drop(sender.send(name.to_owned())));
        let (alive, has_unwound) = mpsc::channel::<()>();
        let broken = thread::Builder::new().name("broken".to_owned());
        let started = broken.spawn(move || {
            let _alive = alive;
            panic!("on purpose");
        });
        started.unwrap();

        let name = names.recv().unwrap();
        match has_unwound.recv_timeout(Duration::from_millis(100)) {
            Err(RecvTimeoutError::Timeout) => println!("outcome: {name} sleeps"),
            _ => println!("outcome: {name} has unwound"),
        }
    }
}
