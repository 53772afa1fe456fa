//! The demo of the recipe `container-init`: Redis, a Python service and a JVM are watched, paused and preempted in the
//! same way.

use anyhow::{Result, ensure};
use e2e::container_init::{ContainerInit, PROBE_PORT, PROGRAMS};

use super::{Args, hint, show, step};

pub(super) fn run(args: &Args) -> Result<()> {
    step("Start Redis, a web service in Python and a bank in a JVM, each with container-init.");
    println!("Waiting until the containers of compose/container-init.yml are healthy …");
    let recipe = ContainerInit::start()?;
    let compose = &recipe.compose;
    show(
        compose,
        args.keep,
        || steps(&recipe),
        || {
            let prometheus = compose.address("prometheus", 9090)?;
            let mut addresses = vec![("prometheus", format!("{prometheus}/graph"))];
            for service in PROGRAMS {
                let address = compose.address(service, PROBE_PORT)?;
                addresses.push((service, format!("{address}/metrics")));
            }
            Ok(addresses)
        },
    )
}

fn steps(recipe: &ContainerInit) -> Result<()> {
    step("Show the status of Redis. The same command works for the other two programs.");
    println!("{}", recipe.ctl("redis", &["status"])?);
    let compose = recipe.compose.hint()?;
    hint(&format!(
        "{compose} exec bank /init/container-init ctl status"
    ));

    step(
        "Visit the web service. Prometheus scrapes its visit counter, and the memory usage of all three programs.",
    );
    let visits = recipe.visit()?;
    for (job, count) in recipe.wait_for_metric("web_visits_total", 1)? {
        println!("{job:<6} web_visits_total {count}");
    }
    let memory = recipe.wait_for_metric("container_init_resident_memory_bytes", PROGRAMS.len())?;
    for (job, bytes) in memory {
        println!("{job:<6} uses {:.1} MB", bytes / 1e6);
    }

    step("Pause Redis. The web service gets no replies, so it is not ready until Redis resumes.");
    println!("{}", recipe.ctl("redis", &["pause", "--for=5m"])?);
    println!("/readyz of web: {}", recipe.wait_for_readyz("web", 503)?);
    println!("{}", recipe.ctl("redis", &["resume"])?);
    println!("/readyz of web: {}", recipe.wait_for_readyz("web", 200)?);

    step("Deadlock two threads of the bank, and find them with `ctl threads --dump`.");
    println!("{}", recipe.find_deadlock()?);

    step("Preempt Redis, which has its data only in memory, and start it again.");
    println!("Redis exited with code {}.", recipe.preempt_redis()?);
    let next_visit = recipe.visit()?;
    ensure!(
        next_visit == visits + 1,
        "Redis has lost its data: visit {next_visit} follows visit {visits}"
    );
    println!(
        "Visit {next_visit} follows visit {visits}: container-init has saved and restored the data."
    );
    Ok(())
}
