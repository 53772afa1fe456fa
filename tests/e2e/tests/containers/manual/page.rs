//! Reads the steps that a page of the manual tells its reader to take.

const FILE_ENDINGS: [&str; 3] = [".yml", ".yaml", ".conf"];

#[derive(Debug)]
pub(super) enum Step {
    /// A `yaml` or `nginx` block after a line that names its file.
    Save { path: String, content: String },
    /// An `sh` block with the lines of the output block after it, or the command after "Clean up with".
    Run {
        commands: String,
        output: Vec<String>,
    },
}

/// The steps of a page, up to its section on Kubernetes.
pub(super) fn steps(page: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    // The last line of prose since the previous block.
    let mut introduction = "";
    let mut lines = page.lines().take_while(|line| *line != "### Kubernetes");

    while let Some(line) = lines.next() {
        let Some(language) = line.strip_prefix("```") else {
            if let Some((_, rest)) = line.split_once("Clean up with `") {
                steps.extend(rest.split('`').next().map(run));
            }
            if !line.is_empty() {
                introduction = line;
            }
            continue;
        };

        let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
        match (language, steps.last_mut()) {
            ("sh", _) => steps.push(run(&block.join("\n"))),
            ("text" | "json", Some(Step::Run { output, .. })) if introduction.is_empty() => {
                let lines = block.into_iter().filter(|line| *line != "...");
                output.extend(lines.map(str::to_owned));
            }
            ("yaml" | "nginx", _) => {
                let path = introduction
                    .rsplit('`')
                    .find(|span| FILE_ENDINGS.iter().any(|ending| span.ends_with(ending)));
                steps.push(Step::Save {
                    path: path
                        .expect("the line before a block names its file")
                        .to_owned(),
                    content: block.join("\n") + "\n",
                });
            }
            _ => {}
        }
        introduction = "";
    }
    steps
}

fn run(commands: &str) -> Step {
    Step::Run {
        commands: commands.to_owned(),
        output: Vec::new(),
    }
}
