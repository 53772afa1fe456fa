//! Measures reruns, `deps` and large files.

use std::fs;
use std::path::Path;

use anyhow::Result;
use testing::free_port;

use crate::everyday::{Counted, Operation, Pair, Run, Shell};
use crate::{Bench, Program, Report, child, usage, write_file};

const PORTS: &str = "--probe-addr 127.0.0.1:0 --admin-addr 127.0.0.1:0";
/// The file gets an old time, because `run --each` waits for files that have just changed.
const CHANGE: &str = "date +%s%N > in/7/7; touch -d '1 minute ago' in/7/7; sleep 0.1";
const COPY: &str = "run: [cp, '{in}', '{out}']";

const MAKE_AGAIN: Operation = Operation {
    label: "Time of `make` after one of SIZE files has changed",
    small_size: 2_000,
    alternative: "ninja",
    aim: 3.0,
};
const EACH_AGAIN: Operation = Operation {
    label: "Time of `run --each` after one of SIZE files has changed",
    ..MAKE_AGAIN
};
const DEPS: Operation = Operation {
    label: "CPU time of a queue for 200 inputs, with SIZE files in `deps`",
    small_size: 200,
    alternative: "one file in `deps`",
    aim: 1.5,
};
const LARGE_MAKE: Operation = Operation {
    label: "Time to copy SIZE MB in two stages of `make`",
    small_size: 100,
    alternative: "`cp` and `sync`",
    aim: 2.0,
};
const LARGE_QUEUE: Operation = Operation {
    label: "Time to copy SIZE MB through a queue",
    ..LARGE_MAKE
};

pub(super) fn run(bench: &Bench, report: &mut Report) -> Result<()> {
    let shell = |program: &Program, dir: &Path| Shell::new(program, dir, &bench.layout.all);
    let each = format!("$IMAGE {PORTS} -j2 run --each in out -- cp {{in}} {{out}}");
    for (operation, script) in [(MAKE_AGAIN, "$IMAGE make -j2 in"), (EACH_AGAIN, &each)] {
        operation.measure(bench, report, |program, dir, files| {
            rerun(&shell(program, dir), dir, files, script)
        })?;
    }

    DEPS.measure(bench, report, |program, dir, files| {
        create_files(&dir.join("in"), 200)?;
        create_files(&dir.join("ref"), files)?;
        let run = |deps: &str| {
            let stages = format!("copy: {{{COPY}, publish: out, deps: [{deps}]}}");
            through_queue(bench, program, dir, stages, Counted::Cpu)
        };
        Ok(Pair {
            ours: run("ref"),
            alternative: run("ref/0/0"),
        })
    })?;

    let large_file = |shell: &Shell, megabytes: usize| {
        shell.run(&format!("mkdir in; head -c {megabytes}MB /dev/urandom > in/large; touch -d '1 minute ago' in/large"))
    };
    LARGE_MAKE.measure(bench, report, |program, dir, megabytes| {
        let shell = shell(program, dir);
        large_file(&shell, megabytes)?;
        let stages =
            format!("stages: {{one: {{{COPY}}}, two: {{{COPY}, needs: one, publish: out}}}}");
        write_file(&dir.join("pipeline.yml"), stages)?;
        Ok(Pair {
            ours: shell.timed(
                "rm -rf state out; sync",
                "$IMAGE make --state state in",
                "cmp in/large out/large",
            ),
            alternative: shell.timed(
                "rm -f one two; sync",
                "cp in/large one; sync one; cp one two; sync two",
                "",
            ),
        })
    })?;
    LARGE_QUEUE.measure(bench, report, |program, dir, megabytes| {
        let shell = shell(program, dir);
        large_file(&shell, megabytes)?;
        let stages = format!("copy: {{{COPY}, publish: out}}");
        Ok(Pair {
            ours: through_queue(bench, program, dir, stages, Counted::Elapsed),
            alternative: shell.timed("rm -f one; sync", "cp in/large one; sync one", ""),
        })
    })
}

/// Creates small files in 50 directories, and returns their paths below `dir`.
fn create_files(dir: &Path, count: usize) -> Result<Vec<String>> {
    let names: Vec<String> = (0..count)
        .map(|number| format!("{}/{number}", number % 50))
        .collect();
    for name in &names {
        let path = dir.join(name);
        fs::create_dir_all(path.with_file_name(""))?;
        write_file(&path, name)?;
    }
    child::run_script(dir, "find . -type f -exec touch -d '1 minute ago' {} +")?;
    Ok(names)
}

fn rerun(shell: &Shell, dir: &Path, files: usize, script: &str) -> Result<Pair<'static>> {
    let names = create_files(&dir.join("in"), files)?;
    let builds: String = names
        .iter()
        .map(|name| format!("build copies/{name}: copy in/{name}\n"))
        .collect();
    write_file(
        &dir.join("build.ninja"),
        format!("rule copy\n  command = cp $in $out\n{builds}"),
    )?;
    write_file(
        &dir.join("pipeline.yml"),
        format!("stages: {{copy: {{{COPY}, publish: out}}}}"),
    )?;
    shell.run(&format!("{script}; ninja -j2"))?;
    Ok(Pair {
        ours: shell.timed(CHANGE, script, "cmp in/7/7 out/7/7"),
        alternative: shell.timed("touch in/7/7", "ninja -j2", "cmp in/7/7 copies/7/7"),
    })
}

/// Submits the directory `in` to a new queue, and waits for the results. The CPU time is that of the queue alone.
fn through_queue<'b>(
    bench: &'b Bench,
    program: &Program,
    dir: &Path,
    stages: String,
    counted: Counted,
) -> Run<'b> {
    let cores = &bench.layout.all;
    let shell = Shell::new(program, dir, cores);
    let (program, dir) = (program.clone(), dir.to_owned());
    Box::new(move || {
        shell.run("rm -rf state out; sync")?;
        write_file(&dir.join("pipeline.yml"), format!("stages: {{{stages}}}"))?;
        let port = free_port();
        let arguments = format!(
            "{PORTS} run -j2 --config pipeline.yml --state state --listen 127.0.0.1:{port}"
        );
        let mut queue = child::start(&program.path, &arguments, cores, &dir);
        child::await_listening(&mut queue, port)?;

        let cpu_before = usage::cpu(queue.pid())?;
        let elapsed = shell.run(&format!(
            "$IMAGE submit --wait --url http://127.0.0.1:{port} in"
        ))?;
        let cpu = usage::cpu(queue.pid())?.saturating_sub(cpu_before);
        shell.run("diff -r --exclude '.*' in out")?;
        Ok(match counted {
            Counted::Elapsed => elapsed,
            Counted::Cpu => cpu,
        })
    })
}
