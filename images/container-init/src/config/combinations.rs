//! Checks the flags against each other: refuses those that contradict, and warns of those that have no effect.

use std::time::Duration;

use clap::Arg;
use management::settings::Source;
use management::{ConfigError, Loaded, duration};

use super::{Args, Logs, Switch, Target};
use crate::signal::{self, Signal};

/// Flags that are refused with `--interface off`, because the user relies on their effect.
const NEED_INTERFACE: [&str; 12] = [
    "live",
    "ready",
    "startup",
    "drain",
    "undrain",
    "save",
    "save-after-exit",
    "restore",
    "save-dir",
    "metrics-from",
    "dump-signal",
    "replicate",
];

/// Flags that only adjust the interface, and so have no effect with `--interface off`.
const ADJUST_INTERFACE: [&str; 7] = [
    "watch-interval",
    "probe-addr",
    "admin-addr",
    "admin-socket",
    "admin-token-file",
    "operate-token-file",
    "read-token-file",
];

/// Flags that have an effect with `--idle`.
const USED_WHEN_IDLE: [&str; 6] = [
    "idle",
    "pod-page",
    "config",
    "log",
    "log-format",
    "exit-on-network-loss",
];

/// Flags that are refused with `sidecar`.
const NEED_CHILD: [&str; 8] = [
    "logs-dir",
    "restart",
    "wait-for",
    "dump-signal",
    "exit-map",
    "rewrite",
    "interface",
    "save-after-exit",
];

/// Flags that could kill a wrong process or lose the state if a sidecar chose its program by itself.
const NEED_NAMED_PROGRAM: [&str; 3] = ["stop", "save", "restore"];

/// Flags that add a periodic check.
const WITH_CHECK: &[&str] = &["wait-for", "startup", "live", "ready", "drain", "undrain"];
/// Flags that have an effect only together with one of the flags beside them.
const ADJUST_OTHERS: [(&str, &[&str]); 8] = [
    ("pod-page", &["idle"]),
    ("replicate-max", &["replicate"]),
    ("replicate-api", &["replicate"]),
    ("replicate-secret-file", &["replicate"]),
    ("wait-timeout", &["wait-for"]),
    ("check-every", WITH_CHECK),
    ("check-timeout", WITH_CHECK),
    (
        "hook-timeout",
        &["drain", "undrain", "save", "save-after-exit", "restore"],
    ),
];

/// Whether the user has given a value to this flag.
pub(crate) fn is_set(loaded: &Loaded<Args>, flag: &str) -> bool {
    loaded
        .effective
        .get(flag)
        .is_some_and(|it| it.source != Source::Default)
}

/// An error about a flag, which names where the flag was set.
pub(crate) fn error(loaded: &Loaded<Args>, flag: &str, message: &str) -> ConfigError {
    ConfigError::message(loaded.effective.location(flag), message)
}

/// Refuses flags that cannot work together.
pub(super) fn check(loaded: &Loaded<Args>, target: &Target) -> Result<(), ConfigError> {
    let args = &loaded.args;
    let tee = (args.logs == Logs::Tee).then_some("logs");
    let refuse_any = |flags: &[&str], message: &str| {
        let first_set = flags.iter().copied().find(|flag| is_set(loaded, flag));
        match first_set.or(tee) {
            Some(flag) => Err(error(loaded, flag, message)),
            None => Ok(()),
        }
    };

    if args.interface == Switch::Off {
        let message =
            "this setting needs the management interface; remove it, or remove --interface off";
        refuse_any(&NEED_INTERFACE, message)?;
    }
    if target.is_external() {
        let message =
            "sidecar does not start the program, so this setting has no effect; remove it";
        refuse_any(&NEED_CHILD, message)?;
    }
    if *target == Target::Followed(None) {
        let message =
            "this setting must not act on a wrong process; name the program with --process";
        refuse_any(&NEED_NAMED_PROGRAM, message)?;
    }
    if loaded.shared.save_dir.is_some() && args.saves() != args.restore.is_some() {
        let message = "this directory needs both --save (or --save-after-exit) and --restore; add the missing hook";
        return Err(error(loaded, "save-dir", message));
    }
    if args.restore_after_startup && (args.restore.is_none() || args.startup.is_none()) {
        let message = "this setting needs both --restore and --startup; add the missing one";
        return Err(error(loaded, "restore-after-startup", message));
    }

    let steps = args.stop.iter().flat_map(|steps| &steps.0);
    let waits: Duration = steps.filter_map(|step| step.wait).sum();
    if loaded.shared.is_grace_set && waits >= loaded.shared.grace {
        let waits = duration::format(waits);
        let message = format!(
            "these steps wait for {waits}, which leaves no time within --grace; set a longer --grace"
        );
        return Err(error(loaded, "stop", &message));
    }
    Ok(())
}

/// Reports which flags have no effect, or less effect than the user may expect.
pub(crate) fn warnings(loaded: &Loaded<Args>, target: &Target) -> Vec<String> {
    let args = &loaded.args;
    let mut warnings = Vec::new();
    if args.save.is_some() && args.drain.is_none() && args.save_after_exit.is_none() {
        warnings.push(
            "--save runs while the program still accepts work, so a shutdown can lose its last writes; add \
                 --save-after-exit, or a --drain hook that stops the writes"
                .to_owned(),
        );
    }
    for (flag, reason) in flags_without_effect(loaded, target) {
        warnings.push(format!("--{flag} has no effect {reason}"));
    }
    warnings.extend(late_step(loaded));
    warnings
}

/// Names the flags that have no effect with `--idle`.
pub(crate) fn idle_warnings(loaded: &Loaded<Args>) -> Vec<String> {
    let command = super::command();
    command.get_arguments().filter_map(Arg::get_long)
        .filter(|flag| is_set(loaded, flag) && !USED_WHEN_IDLE.contains(flag))
        .map(|flag| {
            format!("--{flag} has no effect with --idle, which runs no program and has no admin interface")
        })
        .collect()
}

/// Each flag that is set but has no effect, with the reason.
fn flags_without_effect(loaded: &Loaded<Args>, target: &Target) -> Vec<(&'static str, String)> {
    let args = &loaded.args;
    let mut flags = Vec::new();
    if args.interface == Switch::Off {
        flags.extend(ADJUST_INTERFACE.map(|flag| (flag, "with --interface off".to_owned())));
    }
    for (flag, others) in ADJUST_OTHERS {
        if !others.iter().any(|other| is_set(loaded, other)) {
            flags.push((flag, format!("without --{}", others.join(" or --"))));
        }
    }

    match target {
        Target::Command(_) => flags.push(("process", "without the command sidecar".to_owned())),
        Target::External(_) => flags.push(("process", "with --pid".to_owned())),
        Target::Followed(_) | Target::Nothing => {}
    }
    if target.is_external() {
        let reason = "in a sidecar, which forwards no signals";
        flags.push(("ignore-resize", reason.to_owned()));
        flags.push(("idle", "in a sidecar".to_owned()));
    }
    if args.logs == Logs::Inherit && args.dump_signal.is_some() {
        let reason = "with --dump-signal, which turns on --logs tee";
        flags.push(("logs", reason.to_owned()));
    }
    if let Some(steps) = &args.stop {
        let first_step = steps.0.first().map(|step| step.signal);
        for (from, to) in &args.rewrite {
            let begins_stop =
                [Signal::TERM, Signal::INT].contains(from) || first_step == Some(*from);
            if begins_stop && to.is_some() && *to != first_step {
                let name = signal::name(*from);
                let reason = format!("on the first {name}, which begins the steps of --stop");
                flags.push(("rewrite", reason));
            }
        }
    }

    flags.retain(|(flag, _)| is_set(loaded, flag));
    flags
}

/// Warns if a signal of `--stop` would be due only after all processes were killed. The time depends on where the
/// container runs, so this is not an error.
fn late_step(loaded: &Loaded<Args>) -> Option<String> {
    let Loaded { args, shared, .. } = loaded;
    if !shared.is_grace_set {
        return None;
    }
    let time_for_steps = match args.interface {
        Switch::On => args.time_for_program(Duration::from_secs_f64(shared.plan().drain_s)),
        Switch::Off => shared.grace.saturating_sub(super::named_pre_drain(shared)),
    };

    let mut due = Duration::ZERO;
    for step in args.stop.iter().flat_map(|steps| &steps.0) {
        if due > time_for_steps && step.signal != Signal::KILL {
            return Some(format!(
                "--stop never sends {}: it is due after {}, and --grace and --pre-drain leave {} for all steps; set a \
                 longer --grace",
                signal::name(step.signal),
                duration::format(due),
                duration::format(time_for_steps)
            ));
        }
        due += step.wait.unwrap_or_default();
    }
    None
}
