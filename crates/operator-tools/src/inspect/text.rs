//! Writes thread dumps and profiles as plain text.

use stacks::{Profile, ThreadDump};

/// A paragraph for each thread, with its stack below its name.
pub(crate) fn threads(threads: &[ThreadDump]) -> String {
    let has_several_processes = threads
        .iter()
        .any(|it| it.thread.pid != threads[0].thread.pid);
    let mut lines = Vec::new();
    for ThreadDump {
        thread,
        frames,
        partial,
        error,
    } in threads
    {
        let waiting = match (&thread.waits_for, &thread.wchan) {
            (Some(words), _) => format!(", waits for {words}"),
            (None, Some(function)) => format!(", waits in the kernel's {function}"),
            (None, None) => String::new(),
        };
        let process = if has_several_processes {
            format!(" of process {}", thread.pid)
        } else {
            String::new()
        };
        lines.push(format!(
            "{} (thread {}{process}): {}{waiting}; {:.2}s of CPU time",
            thread.name,
            thread.tid,
            thread.state,
            thread.cpu_ms as f64 / 1000.0
        ));
        lines.extend(frames.iter().map(|function| format!("    {function}")));
        match error {
            Some(error) => lines.push(format!("    no stack: {error}")),
            None if *partial && !frames.is_empty() => {
                lines.push("    (further callers are unknown)".to_owned())
            }
            None => {}
        }
        lines.push(String::new());
    }
    lines.join("\n")
}

/// A line for each stack: the thread and its functions, outermost first, and the CPU time in microseconds.
pub(super) fn folded(profile: &Profile) -> String {
    let mut lines = Vec::new();
    for stack in &profile.stacks {
        let names = [&stack.thread].into_iter().chain(stack.frames.iter().rev());
        // The name of an array type has a semicolon, which separates functions here.
        let names: Vec<String> = names.map(|name| name.replace([';', '\n'], ",")).collect();
        lines.push(format!("{} {}\n", names.join(";"), stack.cpu_ns / 1000));
    }
    lines.concat()
}
