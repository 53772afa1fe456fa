//! Reads one stage of the configuration file.

pub(super) mod keys;
mod values;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use management::ConfigError;
use management::settings::Field;
use management::settings::values::{Entries, FilePath, Number};
use queue::name::{encoded, encoded_path};
use queue::pipeline::{
    Bucket, Dep, ExitMeaning, Kind, Mode, Need, Order, Property, Resources, Retry, Run, Scope,
    Stage,
};

use self::keys::{
    CommandKeys, FilterKeys, GatherKeys, KindName, ModeName, RunKeys, ServerKeys, ShardKeys,
    SplitKeys, StageKeys,
};
use self::values::{COMMAND, CommandValue};
pub(super) use self::values::{NAME, name};
use crate::storage::bucket;

const EXIT_CODES: &str = "an exit code from 0 to 255, or a range such as 10-19";
const PORTS: &str = "a condition for each port, such as `images: \"name=*.png\"`";
const PORT_COUNT: &str = "the number of ports, from 1 to 1000";

const LEASE_MIN_MS: u64 = 1000;

/// Reads the stage with this name.
pub(super) fn read(name: String, field: &Field<'_>) -> Result<Stage, ConfigError> {
    let keys: StageKeys = field.deserialize()?;
    let (kind, order) = kind(field, keys.kind)?;
    let mut run = run_of_stage(field, keys.mode)?;
    if run.is_none() && kind == Kind::Run {
        return Err(field.unexpected("no `run`", COMMAND));
    }
    if run.is_some() && !matches!(kind, Kind::Run | Kind::Gather { .. }) {
        return Err(field.error(
            "stages of this kind cannot have `run`; put the command into a stage that needs this \
             one",
        ));
    }

    if let Kind::Gather { fan, .. } = kind
        && field.deserialize::<GatherKeys>()?.keep_names
    {
        let Some(run) = run.as_mut().filter(|_| fan.is_none()) else {
            return Err(field
                .at("keep_names")
                .error("this key needs a stage with `run` and without `fan`"));
        };
        run.keep_names = true;
    }

    field.finish()?;

    Ok(Stage {
        name: name.into(),
        needs: keys.needs.0.into_iter().map(need).collect(),
        kind,
        run,
        retry: Retry {
            max: keys.retry.max.to_u64(),
            crashes: keys.retry.crashes.to_u64(),
            base_ms: keys.retry.base.millis(),
            cap_ms: keys.retry.cap.millis(),
        },
        lease_ms: keys.lease.millis().max(LEASE_MIN_MS),
        key: keys.key.map(|property| property.0),
        concurrency: keys.concurrency.map(Number::to_u64),
        rate: keys.rate.map(|rate| rate.0),
        needs_of_machine: Resources {
            cpu: keys.cpu.map_or(0, |thousandths| thousandths.0),
            memory: keys.memory.map_or(0, |bytes| bytes.0),
        },
        order,
        defaults: keys.defaults,
    })
}

/// Reads the keys that belong to the kind of the stage. Only `join` and `reduce` can choose their order.
fn kind(stage: &Field<'_>, name: KindName) -> Result<(Kind, Order), ConfigError> {
    let kind = match name {
        KindName::Run => Kind::Run,
        KindName::Filter => Kind::Filter(stage.deserialize::<FilterKeys>()?.when.0),
        KindName::Split => split(stage)?,
        KindName::Shard => {
            stage.require("n", PORT_COUNT)?;
            let keys: ShardKeys = stage.deserialize()?;
            Kind::Shard {
                by: keys.by.map_or(Property::Root, |property| property.0),
                ports: keys.n.to_u64(),
            }
        }
        KindName::Join => return gather(stage, Scope::Root),
        KindName::Reduce => return gather(stage, Scope::Run),
    };
    Ok((kind, Order::default()))
}

fn split(stage: &Field<'_>) -> Result<Kind, ConfigError> {
    let route = stage.require("route", PORTS)?;
    let keys: SplitKeys = stage.deserialize()?;
    let mut ports = Vec::new();
    for (port, condition) in keys.route.0 {
        if name(&port).is_none() {
            return Err(route.at(&port).unexpected(&port, NAME));
        }
        ports.push((port, condition.0));
    }
    Ok(Kind::Split(ports))
}

/// Reads the keys of a `join` or `reduce`.
fn gather(stage: &Field<'_>, default_scope: Scope) -> Result<(Kind, Order), ConfigError> {
    let keys: GatherKeys = stage.deserialize()?;
    let kind = Kind::Gather {
        per: keys.by.unwrap_or(default_scope),
        on_dead: keys.on_dead,
        fan: keys.fan.map(Number::to_u64),
    };
    Ok((kind, keys.order))
}

/// Reads the command or the server that processes the items. Returns `None` if the stage has neither.
fn run_of_stage(stage: &Field<'_>, mode: ModeName) -> Result<Option<Run>, ConfigError> {
    let mode = match mode {
        ModeName::Exec => Mode::Exec,
        ModeName::Persistent => Mode::Persistent,
        ModeName::Http => {
            let keys: ServerKeys = stage.deserialize()?;
            return run(stage, Vec::new(), Mode::Http(keys.url.0)).map(Some);
        }
    };
    let keys: CommandKeys = stage.deserialize()?;
    let words = match keys.run {
        None => return Ok(None),
        Some(CommandValue::List(words)) => words,
        Some(CommandValue::Text(impossible)) => match impossible.0 {},
    };
    if words.is_empty() {
        return Err(stage.at("run").invalid_value(COMMAND));
    }
    run(stage, words, mode).map(Some)
}

fn need(text: String) -> Need {
    match text.split_once('.') {
        Some((stage, port)) => Need {
            stage: stage.into(),
            port: Some(port.to_owned()),
        },
        None => Need {
            stage: text.into(),
            port: None,
        },
    }
}

/// Reads how the command of a stage is run.
fn run(stage: &Field<'_>, command: Vec<String>, mode: Mode) -> Result<Run, ConfigError> {
    let keys: RunKeys = stage.deserialize()?;
    let (publish, bucket) = keys
        .publish
        .map(|key| publish_target(&key.field(stage)))
        .transpose()?
        .unzip();
    let deps = keys.deps.map(|key| key.field(stage).items()).transpose()?;
    Ok(Run {
        command,
        mode,
        timeout_ms: keys.timeout.and_then(|limit| limit.0),
        grace_ms: keys.grace.millis(),
        stdin: keys.stdin.is_some(),
        stdout: keys.stdout.is_some(),
        exit_codes: exit_codes(keys.exit_codes, &stage.at("exit_codes"))?,
        env: keys.env,
        publish,
        bucket: bucket.flatten(),
        replace: keys.replace == Some(true),
        write_once: keys.replace == Some(false),
        spares_inputs: keys.replace != Some(true),
        keep_log: keys.logs.0,
        deps: deps.iter().flatten().map(dep).collect::<Result<_, _>>()?,
        inputs: None,
        keep_names: false,
    })
}

/// Splits an entry of `deps` into the part that the user wrote, and the directory at which it starts.
fn dep(field: &Field<'_>) -> Result<Dep, ConfigError> {
    let text = field.text()?;
    if text.is_empty() {
        return Err(field.invalid_value("a file, a directory or a glob"));
    }
    let path = field.path()?;
    let parts: Vec<_> = path.iter().collect();
    let written = Path::new(&text).iter().filter(|part| *part != ".").rev();
    let shared = written
        .zip(parts.iter().rev())
        .take_while(|(one, other)| one == *other)
        .count();
    let (base, pattern) = parts.split_at(parts.len() - shared);
    Ok(Dep {
        base: encoded_path(&PathBuf::from_iter(base)),
        pattern: encoded_path(&PathBuf::from_iter(pattern)),
    })
}

/// Reads `publish`. Returns the encoded directory, and the bucket if the value is a URL.
fn publish_target(field: &Field<'_>) -> Result<(String, Option<Bucket>), ConfigError> {
    let Some(url) = field.text().ok().filter(|text| bucket::is_url(text)) else {
        let FilePath(dir) = field.deserialize()?;
        return Ok((encoded_path(&dir), None));
    };
    if bucket::parse(&url).is_none() || url.contains('{') {
        return Err(field.invalid_value(format!(
            "a directory, or {} without placeholders",
            bucket::URLS
        )));
    }
    // An older worker fails to create this directory, and its message says what to do.
    let dir = format!("/dev/null/upgrade this worker to publish to {url}");
    let bucket = Bucket {
        url,
        is_passed_on: false,
    };
    Ok((encoded(dir.as_bytes()), Some(bucket)))
}

fn exit_codes(
    Entries(ranges): Entries<ExitMeaning>,
    field: &Field<'_>,
) -> Result<BTreeMap<u8, ExitMeaning>, ConfigError> {
    let mut codes = BTreeMap::new();
    for (range, meaning) in ranges {
        let (first, last) = range.split_once('-').unwrap_or((&range, &range));
        match (first.parse::<u8>(), last.parse::<u8>()) {
            (Ok(first), Ok(last)) if first <= last => {
                codes.extend((first..=last).map(|code| (code, meaning)));
            }
            _ => return Err(field.at(&range).unexpected(&range, EXIT_CODES)),
        }
    }
    Ok(codes)
}
