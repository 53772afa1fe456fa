//! The command `ctl`, with which people and scripts operate a running process through its admin interface.

mod arguments;
mod bundle;
mod client;
mod output;
mod render;

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use reqwest::Method;
use serde_json::{Value, json};
use tokio::signal::unix::{SignalKind, signal};

use crate::Image;
pub use arguments::Request;
use arguments::{Action, StateAction};
pub(crate) use arguments::{command, full_command};
use client::Client;
use output::{Output, print};

/// Why a command has failed.
#[derive(Debug, thiserror::Error)]
enum Failure {
    /// The process has refused the request, or a file could not be written.
    #[error("{0}")]
    Refused(String),
    /// The command line names a file or an address that cannot be used.
    #[error("{0}")]
    Usage(String),
    /// No admin interface answers.
    #[error("{0}")]
    Unreachable(String),
    /// The token is missing or wrong, or has too few rights.
    #[error("{0}")]
    Forbidden(String),
    /// The program that reads the standard output has closed it, as `head` does.
    #[error("the standard output is closed")]
    OutputClosed,
    /// A signal has ended the command. The value is the exit code that shells use for that.
    #[error("interrupted")]
    Interrupted(u8),
}

/// A command that is being run.
struct Ctl<'r> {
    image: &'r Image,
    client: Client,
    /// Whether answers are printed as the endpoint sends them.
    json: bool,
}

/// Runs the command, and returns its exit code. 69 and 77 have the meanings of sysexits.h.
pub(crate) fn main(image: &Image, request: &Request) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let result = match runtime {
        Ok(runtime) => {
            let result = runtime.block_on(run_until_interrupted(image, request));
            // A thread may still wait for the standard input.
            runtime.shutdown_background();
            result
        }
        Err(error) => Err(Failure::Refused(error.to_string())),
    };
    let Err(failure) = result else {
        return ExitCode::SUCCESS;
    };
    let code = match failure {
        Failure::OutputClosed => return ExitCode::SUCCESS,
        Failure::Interrupted(code) => return code.into(),
        Failure::Refused(_) => 1,
        Failure::Usage(_) => 2,
        Failure::Unreachable(_) => 69,
        Failure::Forbidden(_) => 77,
    };
    note(&format!("{} ctl: {failure}", image.name));
    ExitCode::from(code)
}

/// Tells the user something on standard error.
fn note(text: &str) {
    // The exit code does not depend on a closed stream.
    let _ = writeln!(std::io::stderr(), "{}", render::printable(text));
}

/// Gives up the command after Ctrl-C or SIGTERM, so that an incomplete file is removed.
async fn run_until_interrupted(image: &Image, request: &Request) -> Result<(), Failure> {
    let listen = |kind| signal(kind).map_err(|error| Failure::Refused(error.to_string()));
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    tokio::select! {
        result = run(image, request) => result,
        _ = interrupt.recv() => Err(Failure::Interrupted(130)),
        _ = terminate.recv() => Err(Failure::Interrupted(143)),
    }
}

async fn run(image: &Image, request: &Request) -> Result<(), Failure> {
    let ctl = Ctl {
        image,
        client: Client::new(image, request)?,
        json: request.args.json,
    };
    match &request.args.action {
        Action::Status => ctl.show("status", render::status).await,
        Action::Config => ctl.show("config", render::config).await,
        Action::Threads { dump: true, .. } => {
            let answer = ctl.client.json(Method::POST, "threads/dump", None).await;
            ctl.print(answer, |dump| {
                dump["output"].as_str().unwrap_or_default().to_owned()
            })
        }
        Action::Threads { native, .. } => {
            ctl.show(&format!("threads?native={native}"), render::threads)
                .await
        }
        Action::Locks => ctl.show("locks", render::locks).await,
        Action::Network => ctl.show("network", render::network).await,
        Action::Logs { follow, tail } => ctl.logs(*follow, *tail).await,
        Action::Level { filter, time } => ctl.level(filter.as_deref(), *time).await,
        Action::Profile { seconds, output } => ctl.profile(*seconds, output.as_deref()).await,
        Action::Drain => ctl.lifecycle("drain", json!({})).await,
        Action::Undrain => ctl.lifecycle("undrain", json!({})).await,
        Action::Pause { time } => {
            ctl.lifecycle("pause", json!({"for": crate::duration::format(*time)}))
                .await
        }
        Action::Shutdown => ctl.lifecycle("shutdown", json!({})).await,
        Action::Reload => {
            let answer = ctl.client.json(Method::POST, "reload", None).await;
            ctl.print(answer, |report| {
                format!("the configuration is reloaded: {report}")
            })
        }
        Action::Resume => ctl.lifecycle("resume", json!({})).await,
        Action::Preempt { deadline, reason } => {
            let deadline_ms = crate::duration::millis(*deadline);
            ctl.lifecycle(
                "preempt",
                json!({"deadline_ms": deadline_ms, "reason": reason}),
            )
            .await
        }
        Action::State { action: None } => ctl.show("state", render::state).await,
        Action::State {
            action: Some(StateAction::Save { file }),
        } => ctl.save(file.as_deref()).await,
        Action::State {
            action: Some(StateAction::Restore { file }),
        } => ctl.restore(file).await,
        Action::Replicate { count, dry_run } => {
            let body = json!({"replicas": count, "dry_run": dry_run});
            let answer = ctl.client.json(Method::POST, "replicate", Some(body)).await;
            ctl.print(answer, render::replicas)
        }
        Action::SupportBundle { output } => bundle::write(&ctl, output.as_deref()).await,
    }
}

impl Ctl<'_> {
    async fn show(&self, path: &str, render: fn(&Value) -> String) -> Result<(), Failure> {
        self.print(self.client.json(Method::GET, path, None).await, render)
    }

    fn print(
        &self,
        answer: Result<Value, Failure>,
        render: fn(&Value) -> String,
    ) -> Result<(), Failure> {
        let answer = answer?;
        if self.json {
            return print(&answer.to_string());
        }
        print(&render::printable(render(&answer).trim_end()))
    }

    async fn lifecycle(&self, change: &str, body: Value) -> Result<(), Failure> {
        let path = format!("lifecycle/{change}");
        let answer = self.client.json(Method::POST, &path, Some(body)).await;
        self.print(answer, render::lifecycle)
    }

    async fn level(&self, filter: Option<&str>, time: Option<Duration>) -> Result<(), Failure> {
        let (method, body) = match filter {
            None => (Method::GET, None),
            Some(arguments::RESET) => (Method::DELETE, None),
            Some(filter) => {
                let time = time.map(crate::duration::format);
                let filter = self.with_default_level(filter).await?;
                (Method::PUT, Some(json!({"filter": filter, "for": time})))
            }
        };
        let answer = self.client.json(method, "log-level", body).await;
        self.print(answer, render::log_level)
    }

    /// Puts the configured filter in front of a filter such as `hyper=debug`, which alone would turn off all other lines.
    async fn with_default_level(&self, filter: &str) -> Result<String, Failure> {
        if filter.split(',').any(|part| !part.contains('=')) {
            return Ok(filter.to_owned());
        }
        let level = self.client.json(Method::GET, "log-level", None).await?;
        Ok(format!(
            "{},{filter}",
            level["configured"].as_str().unwrap_or("info")
        ))
    }

    async fn logs(&self, follow: bool, tail: usize) -> Result<(), Failure> {
        let path = format!("logs?tail={tail}&follow={follow}");
        let mut request = self.client.request(Method::GET, &path);
        if !follow {
            request = request.timeout(client::ANSWER_WITHIN);
        }
        let mut answer = self.client.send(request).await?;

        let mut pending = Vec::new();
        loop {
            match answer.chunk().await {
                Ok(Some(chunk)) => pending.extend_from_slice(&chunk),
                Ok(None) => return Ok(()),
                // A followed log breaks off when its process ends, which is its normal end.
                Err(_) if follow => {
                    note("the log has ended, because the process has closed the connection");
                    return Ok(());
                }
                Err(error) => return Err(self.client.unreachable(error)),
            }
            while let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = pending.drain(..=end).collect();
                let line = String::from_utf8_lossy(&line[..end]);
                if self.json {
                    print(&line)?;
                } else {
                    print(&render::log_line(&line))?;
                }
            }
        }
    }

    async fn profile(&self, seconds: f64, path: Option<&Path>) -> Result<(), Failure> {
        if path
            .and_then(Path::extension)
            .is_some_and(|it| it.eq_ignore_ascii_case("svg"))
        {
            return Err(Failure::Usage(
                "a flame graph is a web page, not an SVG file; let the name end with .html"
                    .to_owned(),
            ));
        }
        let output = path.map(Output::create).transpose()?;
        let is_page = path
            .and_then(Path::extension)
            .is_some_and(|it| it.eq_ignore_ascii_case("html") || it.eq_ignore_ascii_case("htm"));
        let format = match &output {
            Some(_) if is_page => "flamegraph",
            Some(_) if !self.json => "pprof",
            _ => "json",
        };
        note(&format!("recording a CPU profile for {seconds}s"));
        let request = self.client.request(
            Method::GET,
            &format!("profile?seconds={seconds}&format={format}"),
        );
        let request = request.timeout(client::ANSWER_WITHIN + Duration::from_secs_f64(seconds));
        let answer = self.client.send(request).await?;
        match output {
            Some(output) => {
                let beginning: &[u8] = match format {
                    "pprof" => b"\x1f\x8b",
                    "json" => b"{",
                    _ => crate::inspect::FLAME_GRAPH_BEGINNING.as_bytes(),
                };
                self.download(answer, beginning, output).await
            }
            None => self.print(self.client.read_json(answer).await, render::profile),
        }
    }

    async fn save(&self, path: Option<&Path>) -> Result<(), Failure> {
        // A save has no time limit, so a process that hangs must be noticed before.
        self.client.json(Method::GET, "state", None).await?;

        let Some(path) = path else {
            let answer = self
                .client
                .send(self.client.request(Method::POST, "state"))
                .await?;
            return self.print(self.client.read_json(answer).await, render::state);
        };
        let output = Output::create(path)?;
        let request = self.client.request(Method::POST, "state/snapshot");
        let answer = self.client.send(request).await?;
        self.download(answer, br#"{"image":"#, output).await
    }

    async fn restore(&self, path: &Path) -> Result<(), Failure> {
        let snapshot = output::open(path)?;
        // A refusal in the middle of a long upload would look like a broken connection.
        self.client.json(Method::GET, "state", None).await?;

        let content = tokio_util::io::ReaderStream::new(tokio::fs::File::from_std(snapshot));
        let request = self.client.request(Method::PUT, "state/snapshot?pause=1");
        match self
            .client
            .send(request.body(reqwest::Body::wrap_stream(content)))
            .await
        {
            Ok(answer) => self.print(self.client.read_json(answer).await, render::state),
            Err(Failure::Refused(reason)) => {
                Err(Failure::Refused(format!("{}: {reason}", path.display())))
            }
            Err(failure) => Err(failure),
        }
    }

    /// Writes an answer to a file. An answer with another beginning, such as the login page of a proxy, must not replace
    /// a good file.
    async fn download(
        &self,
        mut answer: reqwest::Response,
        beginning: &[u8],
        mut output: Output,
    ) -> Result<(), Failure> {
        let broken = |error| self.client.unreachable(error);
        let mut first_bytes = Vec::new();
        while first_bytes.len() < beginning.len()
            && let Some(chunk) = answer.chunk().await.map_err(broken)?
        {
            first_bytes.extend_from_slice(&chunk);
        }
        if !first_bytes.starts_with(beginning) {
            return Err(self.client.is_no_admin_interface("another kind of file"));
        }

        output.write(&first_bytes)?;
        while let Some(chunk) = answer.chunk().await.map_err(broken)? {
            output.write(&chunk)?;
        }
        output.finish()
    }
}
