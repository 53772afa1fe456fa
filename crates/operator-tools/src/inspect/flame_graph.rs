//! Draws a CPU profile as a flame graph: a web page without scripts that needs no other files.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use http_server::escape_html;
use http_server::page::BASE_STYLE;
use stacks::Profile;

/// Functions with less than this part of the CPU time are left out, because they would be thinner than a pixel.
const SMALLEST_PART: u32 = 2000;
/// Number of colours in `flame_graph.css`.
const COLOURS: usize = 6;

/// A function with one chain of callers.
#[derive(Default)]
struct Node<'p> {
    /// CPU time in this function and in those that it calls.
    cpu_time: Duration,
    callees: BTreeMap<&'p str, Node<'p>>,
}

/// The markup of a graph that is being written.
struct Graph {
    markup: String,
    boxes: u64,
    total_time: Duration,
}

/// The whole page.
pub(super) fn page(image: &str, profile: &Profile) -> String {
    let mut root = Node::default();
    for stack in &profile.stacks {
        let cpu_time = Duration::from_nanos(stack.cpu_ns);
        let mut node = &mut root;
        node.cpu_time += cpu_time;
        for name in [&stack.thread].into_iter().chain(stack.frames.iter().rev()) {
            node = node.callees.entry(name).or_default();
            node.cpu_time += cpu_time;
        }
    }
    let mut graph = Graph {
        markup: String::new(),
        boxes: 0,
        total_time: root.cpu_time,
    };
    graph.add("all threads", &root, root.cpu_time);

    let samples: u64 = profile.stacks.iter().map(|stack| stack.samples).sum();
    let summary = format!(
        "{:.2} s of CPU time in {:.1} s, from {samples} samples. Recorded at {}.",
        root.cpu_time.as_secs_f64(),
        profile.duration.as_secs_f64(),
        telemetry::rfc3339(profile.started)
    );
    // The graph is put in last, because a function could have the name of a placeholder.
    include_str!("flame_graph.html")
        .replace(
            "{style}",
            &[BASE_STYLE, include_str!("flame_graph.css")].concat(),
        )
        .replace("{image}", image)
        .replace("{summary}", &summary)
        .replace("{graph}", &graph.markup)
}

impl Graph {
    fn add(&mut self, name: &str, node: &Node<'_>, caller_time: Duration) {
        // An empty profile must not cause a division by zero.
        let shortest = Duration::from_nanos(1);
        let cpu_time = node.cpu_time.max(shortest);
        let percent = |whole: Duration| 100.0 * cpu_time.div_duration_f64(whole.max(shortest));
        let width = percent(caller_time);
        let share = percent(self.total_time);
        // The functions of one crate have one colour.
        let crate_name = name
            .trim_start_matches('<')
            .split("::")
            .next()
            .unwrap_or(name);
        let colour = crate_name.bytes().map(usize::from).sum::<usize>() % COLOURS;
        let name = escape_html(name);
        let id = self.boxes;
        self.boxes += 1;

        // Writing to a string cannot fail.
        let _ = write!(
            self.markup,
            r##"<div id="f{id}" style="width:{width:.3}%"><a href="#f{id}" class="c{colour}" title="{name}: {share:.1} %">{name}</a>"##
        );
        for (name, callee) in &node.callees {
            if callee.cpu_time > self.total_time / SMALLEST_PART {
                self.add(name, callee, node.cpu_time);
            }
        }
        self.markup.push_str("</div>");
    }
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use stacks::Stack;

    use super::*;

    #[test]
    fn box_widths_follow_cpu_time_and_names_are_escaped() {
        let stack = |function: &str, cpu_ns| Stack {
            thread: "io".to_owned(),
            frames: vec![function.to_owned(), "main".to_owned()],
            samples: 1,
            cpu_ns,
        };
        let profile = Profile {
            started: UNIX_EPOCH,
            duration: Duration::from_secs(1),
            period: Duration::from_millis(10),
            stacks: vec![stack("<b>\"parse\"", 750), stack("write", 250)],
        };
        let page = page("image", &profile);
        assert!(
            page.contains(r#"<div id="f3" style="width:75.000%">"#),
            "{page}"
        );
        assert!(page.contains(r#"title="&lt;b&gt;&quot;parse&quot;: 75.0 %""#));
        assert!(!page.contains("<b>"));
        assert!(page.starts_with(super::super::FLAME_GRAPH_BEGINNING));
    }
}
