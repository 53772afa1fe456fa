use std::sync::mpsc;

use super::FairMutex;

#[test]
fn a_waiting_thread_gets_the_lock_before_its_last_holder() {
    let fair = FairMutex::new("test", Vec::new());
    let (started, waiting) = mpsc::channel();
    std::thread::scope(|scope| {
        let mut first = fair.lock();
        scope.spawn(|| {
            started.send(()).unwrap();
            fair.lock().push("second");
        });
        waiting.recv().unwrap();
        // Wait until the second thread holds `turn`, which makes it the next to get the lock.
        while fair.turn.try_lock().is_some() {
            std::thread::yield_now();
        }
        first.push("first");
        drop(first);
        fair.lock().push("third");
    });
    assert_eq!(*fair.lock(), ["first", "second", "third"]);
}
