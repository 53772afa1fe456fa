//! The README's queue and workers, which run gzip for `submit --wait`. The reference is `zcat` of each result.

use anyhow::{Result, ensure};

use super::deployment::{Deployment, cell};
use super::retry::eventually;

const QUEUE: &str = "demo-queue-1 /workqueue-worker";
const WORKER: &str = "demo-worker-1 /tools/workqueue-worker";
const CLIENT: &str = "docker exec demo-app-1 /tools/workqueue-worker";
const PIPELINE: &str = "queue/pipeline.yml";
const BATCH_FILES: usize = 8;

fn prepare(it: &Deployment) -> Result<()> {
    it.reader.prepare_readme("workqueue-worker")?;
    it.limit("queue", "workqueue-worker")?;
    it.mount_clients("worker")?;
    // The number of jobs would otherwise depend on the machine.
    it.configure(
        "worker",
        "environment: {PATH: '/routine/bin:/usr/bin:/bin', WORKQUEUE_WORKER_JOBS: '2'}",
    )?;
    it.configure(
        "app",
        "extends: {file: compose.yml, service: worker}, entrypoint: [sleep], command: [1h]",
    )?;
    it.run("mkdir -p data/packed")
}

fn start(it: &Deployment) -> Result<()> {
    it.run("docker compose up -d")?;
    it.status(WORKER).becomes_ok()
}

/// Submits a new directory with files of 300 kB. The client waits in the background, and then writes its exit code.
fn submit(it: &Deployment, batch: &str) -> Result<()> {
    it.run(&format!(
        "mkdir -p data/{batch}; for i in $(seq {BATCH_FILES}); do head -c 300000 /dev/urandom > data/{batch}/{batch}-$i; done
         docker exec -d demo-app-1 sh -c '/tools/workqueue-worker submit --wait /data/{batch} > /data/{batch}.log 2>&1; echo exit $? >> /data/{batch}.log'"
    ))
}

/// Submits a batch, and runs `operation` while its first commands are in flight.
fn during_batch(
    it: &Deployment,
    batch: &str,
    operation: impl FnOnce() -> Result<()>,
) -> Result<()> {
    submit_and_hold(it, batch)?;
    operation()?;
    it.set("hold", "")?;
    check_batch(it, batch)
}

fn submit_and_hold(it: &Deployment, batch: &str) -> Result<()> {
    it.set("hold", "yes")?;
    submit(it, batch)?;
    it.reader.wait_for(
        &format!("{CLIENT} status"),
        &format!("pack: ... ready={} leased=2 ...", BATCH_FILES - 2),
    )
}

/// The client must succeed, each result must be right, and the queue must have nothing left.
fn check_batch(it: &Deployment, batch: &str) -> Result<()> {
    it.reader
        .wait_for(&format!("cat data/{batch}.log"), "exit ...")?;
    it.run(&format!(
        "cat data/{batch}.log; grep -x 'exit 0' data/{batch}.log"
    ))?;
    check_results(it, batch)?;
    it.reader.wait_for(
        &format!("{CLIENT} status"),
        "pack: ... delayed=0 ready=0 leased=0 ... dead=0 ...",
    )
}

fn check_results(it: &Deployment, batch: &str) -> Result<()> {
    it.output(&format!("docker exec -w /data/{batch} demo-app-1 sh -ec 'for file in *; do zcat ../packed/$file.gz | cmp - $file; done'")).map(drop)
}

fn check_runs(it: &Deployment, expected: usize) -> Result<()> {
    let runs = it.journal.successes()?.len();
    ensure!(runs == expected, "gzip ran {runs} times");
    Ok(())
}

fn check_each_ran_once(it: &Deployment, batches: usize) -> Result<()> {
    check_runs(it, batches * BATCH_FILES)?;
    it.status(QUEUE).is_ok()
}

/// Lets the commands finish as soon as `container` has begun its shutdown, which `command` causes.
fn stop_in_flight(it: &Deployment, container: &str, command: &str) -> Result<()> {
    it.run(&format!(
        "{command} &
         while docker exec {container} /tools/workqueue-worker healthcheck ready; do sleep 0.5; done
         : > shared/hold; wait $!"
    ))
}

#[test]
fn scale() -> Result<()> {
    cell(
        "three workers share the files, and each command runs once",
        |it| {
            prepare(it)?;
            start(it)?;
            during_batch(it, "texts", || {
                it.scale("worker", 3)?;
                it.journal.wait_for_hosts(3)?;
                stop_in_flight(
                    it,
                    "demo-worker-3",
                    "docker compose up -d --no-deps --scale worker=1 worker",
                )
            })?;
            check_each_ran_once(it, 1)
        },
    )
}

#[test]
fn deploy() -> Result<()> {
    cell(
        "running commands finish; a new tag reruns all files on the new workers",
        |it| {
            prepare(it)?;
            start(it)?;
            during_batch(it, "texts", || {
                it.recreate("queue")?;
                it.configure("worker", "environment: {RELEASE: new}")?;
                stop_in_flight(it, "demo-worker-1", "docker compose up -d --no-deps worker")
            })?;
            check_each_ran_once(it, 1)?;

            let rerun = it.journal.rest()?;
            it.edit(PIPELINE, "replace: true", "replace: true, env: {TAG: new}")?;
            it.run(&format!(
                "docker exec {QUEUE} ctl reload; {CLIENT} submit --wait /data/texts"
            ))?;
            ensure!(rerun.results()?.iter().eq(["new"]), "an old worker has run");
            check_results(it, "texts")?;
            check_each_ran_once(it, 2)
        },
    )
}

#[test]
fn deploy_of_a_join() -> Result<()> {
    const STAGES: &str = r#"stages:
  pages: {run: [sh, -c, "for n in 1 2 3; do echo $n > {out}.$n; done"]}
  read: {needs: [pages], run: [sh, -c, "if grep 3 {in}; then gzip -V; fi; cp {in} {out}"]}
  text: {kind: join, needs: [read], run: [sh, -c, "cat {in_dir}/* > {out}.text"], publish: /data/packed}
"#;
    cell(
        "a half-done input is dead-lettered, with `trouble`, and whole after `requeue`",
        |it| {
            prepare(it)?;
            it.reader.save("stages", STAGES)?;
            it.run(&format!(
                "sed -i '/^stages:/,$d' {PIPELINE}; cat stages >> {PIPELINE}; echo x > data/book"
            ))?;
            start(it)?;
            it.set("hold", "yes")?;
            it.run(&format!("{CLIENT} submit --run today /data/book"))?;
            it.reader
                .wait_for(&format!("{CLIENT} status"), "read: ... leased=1 done=2 ...")?;

            it.run(&format!(
                "sed -n s/text/copy/gp stages >> {PIPELINE}; docker exec {QUEUE} ctl reload"
            ))?;
            it.set("hold", "")?;
            it.run(&format!("if {CLIENT} wait today; then head data/packed/*; exit 1; fi; test ! -e data/packed/book.copy"))?;
            it.status(QUEUE).shows("trouble...dead")?;
            it.run(&format!("{CLIENT} requeue"))?;
            it.reader.wait_for(
                "cat data/packed/book.text data/packed/book.copy | xargs",
                "1 2 3 1 2 3",
            )?;
            it.status(QUEUE).clears("dead")
        },
    )
}

#[test]
fn replace() -> Result<()> {
    cell(
        "all results arrive; a missing queue is `trouble`, and a killed worker's commands run again",
        |it| {
            prepare(it)?;
            start(it)?;
            during_batch(it, "first", || {
                it.replace("demo-queue-1", "demo_default", || {
                    it.status(WORKER).shows("trouble...queue")
                })
            })?;
            during_batch(it, "second", || {
                it.replace("demo-worker-1", "demo_default", || Ok(()))
            })?;
            it.status(QUEUE).clears("trouble")
        },
    )
}

#[test]
fn stall() -> Result<()> {
    cell("each command runs once", |it| {
        prepare(it)?;
        start(it)?;
        during_batch(it, "texts", || {
            it.stall("demo-worker-1")?;
            it.run(
                "docker pause demo-queue-1; : > shared/hold; sleep 5; docker unpause demo-queue-1",
            )
        })?;
        it.status(WORKER).is_ok()?;
        check_each_ran_once(it, 1)
    })
}

#[test]
fn overload() -> Result<()> {
    cell(
        "each command runs once; a file that fits no worker is named, and blocks no other",
        |it| {
            prepare(it)?;
            it.small_volume("scratch", "2500k")?;
            it.configure("worker", "volumes: ['scratch:/tmp']")?;
            start(it)?;
            during_batch(it, "usual", || it.use_all_cpus("demo-worker-1"))?;
            check_each_ran_once(it, 1)?;

            it.configure("worker", "environment: {WORKQUEUE_WORKER_JOBS: '1'}")?;
            it.recreate("worker")?;
            it.run(&format!("mkdir data/large; head -c 3000000 /dev/urandom > data/large/atlas; {CLIENT} submit /data/large"))?;
            submit(it, "later")?;
            eventually(|| check_results(it, "later"))?;
            it.status(QUEUE).shows("atlas")?;

            it.configure("worker", "command: [work, --state=/var/tmp/worker]")?;
            it.recreate("worker")?;
            check_batch(it, "later")?;
            eventually(|| check_results(it, "large"))
        },
    )
}

#[test]
fn full_disk() -> Result<()> {
    cell(
        "work waits for room on each volume, with `trouble`, and nothing is dead-lettered",
        |it| {
            prepare(it)?;
            for volume in ["queue", "scratch", "packed"] {
                it.small_volume(volume, "64m")?;
            }
            it.configure("worker", "volumes: ['scratch:/tmp', 'packed:/data/packed']")?;
            it.configure("app", "volumes: ['packed:/data/packed']")?;
            it.small_volume("tools", "256m")?;
            it.run("docker compose up -d disks")?;
            start(it)?;
            it.fill("demo", "tools", || {
                it.run("docker compose up -d --force-recreate worker")
            })?;

            for (volume, cause) in [("scratch", "is full"), ("packed", "No space left")] {
                during_batch(it, &format!("for-{volume}"), || {
                    it.fill("demo", volume, || {
                        // A disk stays full for longer than the retries of an ordinary failure take.
                        it.run(": > shared/hold; sleep 15")?;
                        it.status(WORKER).shows(&format!("trouble...{cause}"))
                    })
                })?;
            }
            during_batch(it, "for-queue", || {
                it.fill("demo", "queue", || {
                    it.set("hold", "")?;
                    it.status(QUEUE).shows("trouble: disk...is full")
                })
            })?;
            it.status(WORKER).clears("cannot run commands")?;
            it.status(QUEUE).clears("trouble: disk")
        },
    )
}

#[test]
fn new_secret() -> Result<()> {
    cell(
        "a rejected worker keeps its results, with `trouble`, and each command runs once",
        |it| {
            prepare(it)?;
            it.run("cp -r queue worker")?;
            it.configure("worker", "volumes: ['./worker:/queue:ro']")?;
            start(it)?;
            during_batch(it, "texts", || {
                it.reader
                    .save("queue/tokens", "the-new-token-of-the-queue\n")?;
                it.set("hold", "")?;
                it.status(WORKER).shows("trouble...token")?;
                it.run("cp queue/tokens worker/")
            })?;
            it.status(WORKER).clears("trouble")?;
            check_each_ran_once(it, 1)
        },
    )
}

#[test]
fn restart() -> Result<()> {
    cell(
        "all results arrive; a missing queue is `trouble`, and only the killed commands run again",
        |it| {
            prepare(it)?;
            start(it)?;
            submit_and_hold(it, "texts")?;
            eventually(|| check_runs(it, 2))?;
            it.reboot(&["demo-worker-1"], || {
                it.set("hold", "")?;
                it.status(WORKER).shows("trouble...queue")
            })?;

            // The reboot has killed the client that waited, and no other submits the files again.
            it.reader.wait_for(
                &format!("{CLIENT} status"),
                &format!("pack: ... ready=0 leased=0 done={BATCH_FILES} dead=0 ..."),
            )?;
            check_results(it, "texts")?;
            check_runs(it, BATCH_FILES + 2)?;
            it.status(WORKER).becomes_ok()?;
            it.status(QUEUE).becomes_ok()
        },
    )
}

#[test]
fn neighbour() -> Result<()> {
    cell(
        "two queues publish to one volume at the same time, and each output has its own content",
        |it| {
            prepare(it)?;
            start(it)?;
            it.run(&format!(
                "docker compose -p demo-staging up -d
                 mkdir data/staging; for i in $(seq {BATCH_FILES}); do head -c 300000 /dev/urandom > data/staging/staging-$i; done"
            ))?;
            it.status("demo-staging-worker-1 /tools/workqueue-worker")
                .becomes_ok()?;

            during_batch(it, "texts", || {
                it.run(
                    "docker exec demo-staging-app-1 /tools/workqueue-worker submit /data/staging",
                )
            })?;
            eventually(|| check_results(it, "staging"))?;
            check_each_ran_once(it, 2)
        },
    )
}

#[test]
fn restore() -> Result<()> {
    cell(
        "a backup that is tried beside production finishes its items, and so does production",
        |it| {
            let steps = |text| {
                it.reader
                    .commands_with("docs/workqueue-worker/backup.md", text)
            };
            prepare(it)?;
            start(it)?;
            it.run("docker compose stop worker")?;
            submit(it, "texts")?;
            it.reader.wait_for(
                &format!("{CLIENT} status"),
                &format!("pack: ... ready={BATCH_FILES} ..."),
            )?;

            it.run(&steps("ctl state save")?)?;
            it.run(&format!(
                "{}\n{}\ndocker compose up -d",
                steps("demo-copy")?,
                steps("import")?
            ))?;
            eventually(|| {
                it.run("cd data/texts; for file in *; do zcat ../../../demo-copy/data/packed/$file.gz | cmp - $file; done")
            })?;
            it.run("test -z \"$(ls data/packed)\"")?;

            start(it)?;
            check_batch(it, "texts")?;

            for project in [".", "../demo-copy"] {
                it.run(&format!(
                    "cd {project}; docker compose restart queue worker"
                ))?;
                it.reader.wait_for(
                    &format!("cd {project}; docker compose exec -T queue /workqueue-worker status"),
                    &format!("pack: ... done={BATCH_FILES} ..."),
                )?;
            }
            check_each_ran_once(it, 1)
        },
    )
}
