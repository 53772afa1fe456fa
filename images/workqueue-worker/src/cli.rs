//! Runs the client commands, such as `status` and `requeue`.

mod call;
mod checksum;
mod content;
mod gaps;
mod gc;
mod inputs;
mod link;
mod lookup;
pub(crate) mod make;
mod policy;
mod restart;
mod rows;
pub(crate) mod scale;
mod send;
mod sources;
mod submit;
mod transfer;
mod unrecorded;
mod wait;
mod watch;

use std::fs;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, bail};
use processes::own_binary;
use queue::ask::Ask;
use queue::pipeline::{Kind, Pipeline, Scope};
use queue::{Changed, Checked, Choice, Failure, Item, Outcome, Page, Pause, StageName, State, ask};
use serde_json::{Value, json};
use tokio::time::sleep;
use tracing::info;

use self::link::Link;
use self::policy::Policy;
use crate::client::Client;
use crate::config::{Args, ClientCommand, ItemArgs, StageArgs, SubmitArgs};
use crate::protocol::reply::{Outage, Unavailable, unless_refused};
use crate::server::notify::NotifyProxy;
use crate::worker::attempt::Finished;
use crate::{IMAGE, print};

pub(crate) use transfer::{export, import};

const LOG_TARGET: &str = "workqueue_worker::commands";
/// Exit code if items were dead-lettered, or `fsck` has found problems.
const FINDING: u8 = 1;
/// Exit code if the queue does not respond: `EX_UNAVAILABLE` of sysexits.h.
const QUEUE_UNAVAILABLE: u8 = 69;
/// Exit code when `--timeout` expires, the same as that of coreutils' `timeout`.
const TIMED_OUT: u8 = 124;
/// Interval at which the queue is polled while a command waits for a change.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// A client command.
struct QueueCommand {
    client: Link,
    policy: Policy,
    /// Whether the response is printed as JSON.
    json: bool,
    /// Whether the command waits for items, and so outlasts any outage of the queue.
    waits: bool,
    notify_proxy: Option<NotifyProxy>,
}

/// A command that submits items: `submit` or `make`.
struct Submitter {
    queue: QueueCommand,
    args: SubmitArgs,
}

/// Runs a command, and returns its exit code. If the queue does not respond, that is an exit code too.
///
/// # Errors
/// The command is wrong, or the queue has refused it.
pub(crate) fn run(command: &ClientCommand, args: &Args) -> Result<ExitCode> {
    let runtime = management::blocking::runtime(management::blocking::THREADS_MAX)?;
    let tokens = args.read_tokens()?;
    let client = Client::new(&args.url, &tokens, runtime.handle().clone())?;
    let queue = QueueCommand {
        client: Link::Remote(Box::new(client)),
        policy: Policy::Client,
        json: command.prints_json(),
        waits: command.waits(),
        notify_proxy: args.notify_proxy.clone(),
    };
    let result = runtime.block_on(async {
        match command {
            ClientCommand::Submit(args) => {
                Submitter {
                    queue,
                    args: SubmitArgs::clone(args),
                }
                .submit()
                .await
            }
            ClientCommand::Status(_) => queue.status().await,
            ClientCommand::Wait(args) => queue.wait(args).await,
            ClientCommand::Logs(args) => queue.logs(args).await,
            ClientCommand::Requeue(args) => {
                let choice = queue.choice_with_stage(args).await?;
                queue.change(choice, ask::Requeue).await
            }
            ClientCommand::Cancel(args) if args.choice().is_all() => {
                bail!(
                    "no items selected to cancel; give their IDs, or use --stage, --run or --error"
                )
            }
            ClientCommand::Cancel(args) => queue.change(args.choice(), ask::Cancel).await,
            ClientCommand::Pause(args) => {
                queue
                    .pause(args, Some("requested by `workqueue-worker pause`"))
                    .await
            }
            ClientCommand::Resume(args) => queue.pause(args, None).await,
            ClientCommand::Drain(args) => queue.drain(args).await,
            ClientCommand::Gc(args) => queue.collect(args).await,
            ClientCommand::Fsck(_) => queue.check().await,
        }
    });
    match result {
        Ok(code) => Ok(code.into()),
        Err(error) if is_outage(&error) => {
            management::logging::log_fatal_error(IMAGE.name, &error);
            Ok(QUEUE_UNAVAILABLE.into())
        }
        Err(error) => Err(error),
    }
}

/// Fetches the pipeline of a queue, and waits until the queue responds.
pub(crate) async fn pipeline(client: &Client) -> Pipeline {
    loop {
        match client.ask(ask::Pipeline).await {
            Ok(pipeline) => return pipeline,
            Err(error) => {
                info!(target: LOG_TARGET, %error, "waiting for the queue at --url; trying again every second")
            }
        }
        sleep(Duration::from_secs(1)).await;
    }
}

/// Logs how an attempt has ended, with the end of the command's output.
pub(crate) fn log_attempt(item: &Item, finished: &Finished) {
    let took_ms = finished.took.as_millis();
    let log = finished.log.end(4096);
    let code = finished.code;
    let stage = item.stage.as_str();
    let item = item.id.as_str();
    match &finished.outcome {
        Outcome::Done(files) => info!(
            target: LOG_TARGET,
            item,
            stage,
            outputs = files.len(),
            took_ms,
            log,
            "command succeeded"
        ),
        Outcome::Failed(failure) => {
            tracing::warn!(
                target: LOG_TARGET,
                item,
                stage,
                code,
                cause = failure.cause,
                took_ms,
                log,
                "attempt failed; the item will be retried or dead-lettered"
            );
        }
        Outcome::Released => info!(
            target: LOG_TARGET,
            item,
            stage,
            took_ms,
            "attempt interrupted; the queue starts the item again unless it was cancelled"
        ),
    }
}

/// Prints the graph of a pipeline.
pub(crate) fn check(pipeline: &Pipeline) {
    for (at, stage) in pipeline.stages.iter().enumerate() {
        let kind = match &stage.kind {
            Kind::Run => "run",
            Kind::Filter(_) => "filter",
            Kind::Split(_) => "split",
            Kind::Shard { .. } => "shard",
            Kind::Gather {
                per: Scope::Root, ..
            } => "join",
            Kind::Gather {
                per: Scope::Run, ..
            } => "reduce",
        };
        let needs = stage.needs.iter().map(|need| match &need.port {
            Some(port) => format!("{}.{port}", need.stage),
            None => need.stage.to_string(),
        });
        let needs: Vec<String> = needs.collect();
        let from = if needs.is_empty() {
            "submitted files".to_owned()
        } else {
            needs.join(", ")
        };
        // There may be no reader.
        let _ = print::result(format!("{} {} ({kind}) <- {from}", at + 1, stage.name));
    }
}

/// Copies this binary into a directory, and checks that it can be executed there.
///
/// # Errors
/// The binary cannot be copied or executed.
pub(crate) fn install(dir: &Path) -> Result<ExitCode> {
    let path = own_binary::install(IMAGE.name, dir)?;
    print::result(path.display())?;
    Ok(ExitCode::SUCCESS)
}

impl QueueCommand {
    /// The chosen items. A single argument that is the name of a stage, and of no item, stands for that
    /// stage, as in `pause STAGE`.
    async fn choice_with_stage(&self, args: &ItemArgs) -> Result<Choice> {
        let mut choice = args.choice();
        let [name] = choice.ids.as_slice() else {
            return Ok(choice);
        };
        if choice.stage.is_some() {
            return Ok(choice);
        }
        let status = self.client.ask(ask::Status).await?;
        let is_stage = status
            .stages
            .iter()
            .any(|stage| stage.name == name.as_str());
        let item = self.client.ask(ask::Item(name.clone())).await;
        let is_item = unless_refused(item)?.is_some();
        if is_stage && !is_item {
            choice.stage = choice.ids.pop().map(|name| name.as_str().into());
        }
        Ok(choice)
    }

    /// Prints a line as text or, with `--json`, as JSON.
    fn print_result(&self, text: &str, value: &Value) -> Result<()> {
        match self.json {
            true => print::result(value)?,
            false => print::result(text)?,
        }
        Ok(())
    }

    async fn status(&self) -> Result<u8> {
        let status = self.client.ask(ask::Status).await?;
        if self.json {
            print::result(json!(status))?;
            return Ok(0);
        }
        for stage in &status.stages {
            let items =
                State::ALL.map(|state| format!("{}={}", state.as_str(), stage.count(state)));
            let mut text = format!("{}: {}", stage.name, items.join(" "));
            if stage.unrouted > 0 {
                text.push_str(&format!(" unrouted={}", stage.unrouted));
            }
            if stage.outdated > 0 {
                text.push_str(&format!(" outdated={}", stage.outdated));
            }
            if let Some(reason) = &stage.paused {
                text.push_str(&format!(" paused: {}", print::printable(reason)));
            }
            print::result(text)?;
        }
        for stage in &status.stages {
            let name = &stage.name;
            if let Some(blockage) = stage.blockage() {
                print::explain(&format!("stage {name} {blockage}; {}", queue::UNBLOCK));
            }
            stage.postponements().for_each(|it| print::explain(&it));
            if stage.removed {
                print::explain(&format!(
                    "stage {name} was removed from the pipeline; `cancel --stage {name}` discards its dead-lettered items"
                ));
            }
        }

        let outdated: u64 = status.stages.iter().map(|stage| stage.outdated).sum();
        if outdated > 0 {
            print::explain(&format!(
                "{outdated} results were made before the pipeline was changed; if their files still exist, submit \
                 them with --again. Otherwise these results expire after `retention`"
            ));
        }
        Ok(0)
    }

    async fn logs(&self, args: &ItemArgs) -> Result<u8> {
        let mut choice = self.choice_with_stage(args).await?;
        if choice.ids.is_empty() {
            choice.state = Some(State::Dead);
            for stage in self.client.ask(ask::Status).await?.stages {
                if choice.stage.as_ref().is_none_or(|name| *name == stage.name) {
                    stage.postponements().for_each(|it| print::explain(&it));
                }
            }
        }
        loop {
            let Page { items, next } = self.client.ask(ask::List(choice.clone())).await?;
            for item in items {
                if self.json {
                    print::result(json!(item))?;
                    continue;
                }
                let state = item.state.as_str();
                print::result(format!(
                    "{} {} {state}",
                    print::printable(&item.id),
                    item.stage
                ))?;
                for attempt in &item.attempts {
                    // A stored log is printed in full below.
                    let log = if item.logs.is_empty() {
                        attempt.log.trim_end()
                    } else {
                        ""
                    };
                    let Failure { cause, took_ms, .. } = attempt;
                    let cause = print::printable(cause);
                    print::result(format!("  {cause} after {took_ms} ms\n{log}"))?;
                }
                for key in &item.logs {
                    let out = fs::File::from(io::stdout().as_fd().try_clone_to_owned()?);
                    self.client
                        .remote()?
                        .download(key, &mut tokio::fs::File::from_std(out))
                        .await?;
                }
            }
            match next {
                Some(_) => choice.after = next,
                None => return Ok(0),
            }
        }
    }

    /// Changes all chosen items, some with each request, and prints their number.
    async fn change<A: Ask<Reply = Changed>>(
        &self,
        mut choice: Choice,
        request: fn(Choice) -> A,
    ) -> Result<u8> {
        let mut changed = 0;
        loop {
            let more = self.client.ask(request(choice.clone())).await?;
            changed += more.changed;
            choice.after = more.next;
            if choice.after.is_none() {
                self.print_result(&format!("items={changed}"), &json!({ "items": changed }))?;
                return Ok(0);
            }
        }
    }

    async fn pause(&self, args: &StageArgs, reason: Option<&str>) -> Result<u8> {
        let pause = Pause {
            stage: args.stage(),
            reason: reason.map(str::to_owned),
        };
        let stages = self.client.ask(ask::Pause(pause)).await?.changed;
        self.print_result(&format!("stages={stages}"), &json!({ "stages": stages }))?;
        Ok(0)
    }

    async fn drain(&self, args: &StageArgs) -> Result<u8> {
        self.pause(args, Some("requested by `workqueue-worker drain`"))
            .await?;
        let stage = args.stage();
        loop {
            let status = self.client.ask(ask::Status).await?;
            let meant = |name: &StageName| stage.as_ref().is_none_or(|stage| stage == name);
            let leased = status
                .stages
                .iter()
                .filter(|stage| meant(&stage.name))
                .map(|stage| stage.count(State::Leased));
            if leased.sum::<u64>() == 0 {
                return Ok(0);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn check(&self) -> Result<u8> {
        let Checked {
            checked: items,
            problems,
            mended,
        } = self.client.ask(ask::Check).await?;
        for problem in &problems {
            print::explain(problem);
        }
        let mut result = json!({"items": items, "problems": problems});
        if mended > 0 {
            print::explain(&format!(
                "{mended} records were changed or deleted on the Redis server by another program, and were restored"
            ));
            result["mended"] = mended.into();
        }
        let text = format!("fsck: items={items} problems={}", problems.len());
        self.print_result(&text, &result)?;
        Ok(FINDING * u8::from(!problems.is_empty()))
    }
}

/// Whether a command has failed because the queue or its store did not respond.
fn is_outage(error: &anyhow::Error) -> bool {
    error
        .downcast_ref::<Unavailable>()
        .is_some_and(|it| it.outage == Outage::Transient)
}
