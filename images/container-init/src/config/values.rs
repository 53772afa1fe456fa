//! Reads the values of flags. An error describes what was expected.

use std::time::Duration;

use management::duration;

use crate::invalid_value::InvalidValue;
use crate::signal::{self, Signal};

/// A signal of a stop, and how long the program has to exit before the next one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StopStep {
    pub(crate) signal: Signal,
    /// `None` in the last step, which lasts until the end of the grace period.
    pub(crate) wait: Option<Duration>,
}

/// The value of `--stop`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StopSteps(pub(crate) Vec<StopStep>);

/// Whether a program that has failed is started again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Restart {
    Never,
    /// The program is restarted at most this many times.
    OnFailure(u64),
}

/// Reads `TERM:10s,INT:5s,KILL`.
pub(super) fn stop_steps(text: &str) -> Result<StopSteps, InvalidValue> {
    let mut steps: Vec<StopStep> = Vec::new();
    for step in text.split(',') {
        if steps.last().is_some_and(|previous| previous.wait.is_none()) {
            return Err(InvalidValue(
                "expected a time after each signal but the last, as in TERM:10s,KILL".to_owned(),
            ));
        }
        let (name, wait) = match step.split_once(':') {
            Some((name, wait)) => (name, Some(duration::parse(wait.trim()))),
            None => (step, None),
        };
        let wait = wait
            .transpose()
            .map_err(|error| InvalidValue(error.to_string()))?;
        let signal = signal::parse(name)?;
        steps.push(StopStep { signal, wait });
    }
    Ok(StopSteps(steps))
}

/// Reads the value of `--rewrite`, and refuses a rule that could have no effect.
pub(super) fn rewrite(text: &str) -> Result<(Signal, Option<Signal>), InvalidValue> {
    let (from, to) = signal_pair(text)?;
    if [Signal::KILL, Signal::STOP, Signal::CHILD].contains(&from) {
        return Err(InvalidValue(
            "expected a signal that can be forwarded; KILL, STOP and CHLD cannot".to_owned(),
        ));
    }
    Ok((from, to))
}

/// Reads `TERM=QUIT` or `WINCH=0`. A colon may stand for the equals sign, as with dumb-init.
pub(super) fn signal_pair(text: &str) -> Result<(Signal, Option<Signal>), InvalidValue> {
    let (from, to) = text.split_once(['=', ':']).ok_or_else(|| {
        InvalidValue("expected two signals, as in TERM=QUIT or WINCH=0".to_owned())
    })?;
    let from = signal::parse(from)?;
    match to.trim() {
        "0" => Ok((from, None)),
        to => Ok((from, Some(signal::parse(to)?))),
    }
}

/// Reads `143=0`.
pub(super) fn exit_map(text: &str) -> Result<(u8, u8), InvalidValue> {
    let codes = text
        .split_once('=')
        .and_then(|(from, to)| from.trim().parse().ok().zip(to.trim().parse().ok()));
    codes.ok_or_else(|| {
        InvalidValue("expected two exit codes from 0 to 255, as in 143=0".to_owned())
    })
}

/// Reads `never`, `on-failure` or `on-failure:3`.
pub(super) fn restart(text: &str) -> Result<Restart, InvalidValue> {
    let text = text.trim().to_ascii_lowercase();
    let policy = match text.split_once(':') {
        None if text == "never" || text == "no" => Some(Restart::Never),
        None if text == "on-failure" => Some(Restart::OnFailure(u64::MAX)),
        Some(("on-failure", count)) => count.parse().ok().map(Restart::OnFailure),
        _ => None,
    };
    policy.ok_or_else(|| {
        InvalidValue(
            "expected never, on-failure, or on-failure with a number, as in on-failure:3"
                .to_owned(),
        )
    })
}

pub(super) fn positive_duration(text: &str) -> Result<Duration, InvalidValue> {
    let duration = duration::parse(text).map_err(|error| InvalidValue(error.to_string()))?;
    if duration < Duration::from_millis(10) || duration > Duration::from_hours(24) {
        return Err(InvalidValue(
            "expected a duration from 10ms to 24h".to_owned(),
        ));
    }
    Ok(duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_step_of_a_stop_may_lack_its_time() {
        let steps = stop_steps("term:1m30s, SIGKILL").unwrap().0;
        let expected = [
            (Signal::TERM, Some(Duration::from_secs(90))),
            (Signal::KILL, None),
        ];
        assert_eq!(
            steps,
            expected.map(|(signal, wait)| StopStep { signal, wait })
        );
        for wrong in ["", "TERM,KILL", "TERM:10", "TERM:1s,"] {
            assert!(stop_steps(wrong).is_err(), "{wrong}");
        }
    }
}
