//! `prune` in a bucket that several configurations share.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::process::{Command, Output};
use std::thread;
use std::time::{Duration, SystemTime};

use regex::Regex;
use testing::file_system::set_written_at;
use testing::rng::{Rng, seeds};

use crate::harness::Rig;

const DAY: Duration = Duration::from_hours(24);

/// The configuration and the environment of one sidecar. The path of its log has `{app}`, which is `cart`.
#[derive(Clone, Debug)]
struct Service {
    prefix: String,
    stream: &'static str,
    /// The value of `POD_NAMESPACE`. An empty variable counts as unset.
    namespace: &'static str,
    pod: &'static str,
}

/// The store of a rig, with logs that are 40 days old.
struct Bucket(Rig);

impl Service {
    fn new(prefix: &str, stream: &'static str, namespace: &'static str, pod: &'static str) -> Self {
        Self {
            prefix: prefix.to_owned(),
            stream,
            namespace,
            pod,
        }
    }

    /// A service whose prefix often equals that of an earlier one, or is above or below it.
    fn random(rng: &mut Rng, earlier: &[Self]) -> Self {
        const SEGMENTS: [&str; 12] = [
            "logs",
            "web",
            "shop",
            "{namespace}",
            "{namespace}",
            "{pod}",
            "node-{host}",
            "dt={date}",
            "{year}",
            "{file}",
            "${TEAM}",
            "${ZONE}",
        ];
        let mut segments = Vec::new();
        if !earlier.is_empty() {
            segments.extend(rng.pick(earlier).prefix.split_terminator('/'));
        }
        if rng.one_in(3) {
            segments.pop();
        }
        for _ in 0..*rng.pick(&[0, 0, 1, 2]) {
            let segment = *rng.pick(&SEGMENTS);
            if !segments.contains(&segment) {
                segments.push(segment);
            }
        }
        Self {
            prefix: segments.join("/"),
            stream: ["web", "web", "audit", "{app}", "app-{app}"][rng.below(5)],
            namespace: ["shop", "billing"][rng.below(2)],
            pod: ["web-1", "web-2"][rng.below(2)],
        }
    }

    /// The keys that this service could write on any day and in any pod.
    fn possible_keys(&self) -> Regex {
        let place = format!("{}/{}", self.prefix, self.stream);
        let mut pattern = regex::escape(place.trim_start_matches('/'));
        for (placeholder, values) in [
            ("{namespace}", self.namespace),
            ("{date}", r"\d{4}-\d\d-\d\d"),
            ("{year}", r"\d{4}"),
            ("{pod}", r"[\w.=@+~-]+"),
            ("{host}", r"[\w.=@+~-]+"),
            ("{file}", r"[\w.=@+~-]+"),
            ("{app}", r"[\w.=@+~-]+"),
        ] {
            pattern = pattern.replace(&regex::escape(placeholder), values);
        }
        Regex::new(&format!("^{pattern}/[^/]+/[^/]+$")).unwrap()
    }

    fn command(&self, machine: &Rig, bucket: &Bucket, args: &[&str]) -> Command {
        let config = format!(
            "logs: [{{stream: '{}', path: '{}/{{app}}.log'}}]\nstore: {{url: 'file://{}/{}'}}",
            self.stream,
            machine.logs().display(),
            bucket.0.path("store").display(),
            self.prefix
        );
        fs::write(machine.config(), config).unwrap();
        let mut command = machine.command(args);
        command
            .env("POD_NAMESPACE", self.namespace)
            .env("POD_NAME", self.pod);
        command
    }
}

impl Bucket {
    /// Each service saves one line, which is its index.
    fn filled_by(services: &[Service]) -> Self {
        let bucket = Self(Rig::new(""));
        let machines: Vec<Rig> = services.iter().map(|_| Rig::new("")).collect();
        thread::scope(|scope| {
            for (index, (service, machine)) in services.iter().zip(&machines).enumerate() {
                machine.write("cart.log", &format!("{index}\n"));
                let mut drain = service.command(machine, &bucket, &["drain"]);
                scope.spawn(move || assert_succeeded(&drain.output().unwrap()));
            }
        });
        fs::write(bucket.0.path("store/notes.txt"), "not a log").unwrap();
        bucket.put_old(&bucket.0.objects());
        bucket
    }

    fn put_old(&self, objects: &BTreeMap<String, Vec<u8>>) {
        for (key, object) in objects {
            let path = self.0.path("store").join(key);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, object).unwrap();
            set_written_at(&File::open(path).unwrap(), SystemTime::now() - 40 * DAY);
        }
    }

    fn prune(&self, service: &Service, flags: &[&str]) -> Output {
        let args = [&["prune", "--keep=30d", "--all-streams"], flags].concat();
        service.command(&self.0, self, &args).output().unwrap()
    }

    /// The indexes of the services whose line is in the bucket.
    fn lines(&self) -> String {
        let texts = self.0.text_by_prefix();
        let lines: BTreeSet<&str> = texts.values().flat_map(|text| text.lines()).collect();
        lines.into_iter().collect()
    }
}

fn notes(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[track_caller]
fn assert_succeeded(output: &Output) {
    assert!(output.status.success(), "{}", notes(output));
}

#[test]
fn prune_deletes_exactly_the_logs_that_its_configuration_could_have_written() {
    for seed in seeds(3) {
        let mut rng = Rng::new(seed);
        let mut services = Vec::new();
        for _ in 0..10 {
            services.push(Service::random(&mut rng, &services));
        }
        let bucket = Bucket::filled_by(&services);
        let all_objects = bucket.0.objects();
        assert_eq!(bucket.lines(), "0123456789", "TEST_SEED={seed}");

        for (index, service) in services.iter().enumerate() {
            assert_succeeded(&bucket.prune(service, &[]));

            let own_keys = service.possible_keys();
            let mut expected = all_objects.clone();
            expected.retain(|key, _| !own_keys.is_match(key));
            let objects = bucket.0.objects();
            let case = format!("TEST_SEED={seed}, {service:?}");
            assert!(
                objects == expected,
                "{case}: {:#?}, expected {:#?}",
                objects.keys(),
                expected.keys()
            );
            assert!(!bucket.lines().contains(&index.to_string()), "{case}");
            bucket.put_old(&all_objects);
        }
    }
}

#[test]
fn flags_and_the_environment_choose_the_scope() {
    const PREFIX: &str = "{namespace}/{pod}/dt={date}";
    let bucket = Bucket::filled_by(&[
        Service::new(PREFIX, "web", "shop", "web-1"),
        Service::new(PREFIX, "web", "shop", "web-2"),
        Service::new(PREFIX, "audit", "shop", "web-1"),
        Service::new(PREFIX, "web", "billing", "web-1"),
        Service::new("nodes/{namespace}/{pod}", "web", "shop", "web-1"),
    ]);
    let all_objects = bucket.0.objects();

    for (namespace, flags, code, lines_left, note) in [
        ("shop", "", 0, "234", "leaving alone the namespace billing"),
        (
            "shop",
            "--namespace=billing",
            0,
            "0124",
            "leaving alone the stream audit",
        ),
        (
            "shop",
            "--pod=*-2",
            0,
            "0234",
            "do not match store.url: nodes/shop/web-1/web/",
        ),
        (
            "shop",
            "--pod=web-3",
            2,
            "01234",
            "expected one of web-1, web-2",
        ),
        (
            "shop",
            "--stream=web",
            0,
            "234",
            "leaving alone the namespace billing",
        ),
        ("shop", "--include-foreign", 0, "", "deleting logs"),
        ("other", "", 0, "01234", "leaving alone the namespace shop"),
        ("", "", 2, "01234", "several namespaces: billing, shop"),
        ("", "--stream=audit", 0, "0134", "deleting logs"),
        (
            "",
            "--namespace=*",
            0,
            "24",
            "leaving alone the stream audit",
        ),
    ] {
        let service = Service::new(PREFIX, "web", namespace, "laptop");
        let output = bucket.prune(&service, &Vec::from_iter(flags.split_whitespace()));
        let case = format!("{namespace} {flags}: {}", notes(&output));
        assert_eq!(output.status.code(), Some(code), "{case}");
        assert_eq!(bucket.lines(), lines_left, "{case}");
        assert!(notes(&output).contains(note), "{case}");
        bucket.put_old(&all_objects);
    }

    let reader = Service::new(PREFIX, "web", "shop", "laptop");
    let output = reader
        .command(&bucket.0, &bucket, &["cat"])
        .output()
        .unwrap();
    assert_eq!(String::from_utf8(output.stdout).unwrap().lines().count(), 5);
}

#[test]
fn namespaces_and_dates_from_the_path_of_a_log_may_have_any_value() {
    let rig = Rig::new("")
        .with_store_prefix("{namespace}/{date}")
        .with_variable("POD_NAMESPACE", "agents");
    rig.configure("{namespace}_{date}.log");
    rig.write("shop_monday.log", "0\n");
    rig.write("billing_friday.log", "1\n");
    rig.drain();
    let bucket = Bucket(rig);
    bucket.put_old(&bucket.0.objects());
    assert_eq!(bucket.lines(), "01");

    assert_succeeded(&bucket.0.run(&["prune", "--keep=30d"]));
    assert_eq!(bucket.lines(), "");
}

#[test]
fn a_dry_run_prints_the_cut_off_and_the_logs_and_deletes_nothing() {
    let services = ["web", "audit"].map(|stream| Service::new("{year}", stream, "", ""));
    let bucket = Bucket::filled_by(&services);
    let objects = bucket.0.objects();

    let earliest = jiff::Timestamp::now() - 30 * DAY - Duration::from_secs(1);
    let output = bucket.prune(&services[0], &["--dry-run"]);
    let latest = jiff::Timestamp::now() - 30 * DAY;
    let cut_off: jiff::Timestamp = notes(&output)
        .split_whitespace()
        .find_map(|it| it.parse().ok())
        .unwrap();
    assert!((earliest..=latest).contains(&cut_off), "{cut_off}");

    let key = objects.keys().find(|key| key.contains("/web/")).unwrap();
    let (dir, _) = key.rsplit_once('/').unwrap();
    let expected = format!("would delete {dir}/ (cart.log)\nprune: generations=1 objects=1\n");
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
    assert!(bucket.0.objects() == objects);
}

#[test]
fn the_printed_prefix_protects_neighbours_and_the_deleted_streams_are_named() {
    let page = testing::readme::read("docs/log-sidecar/stores.md");
    let (_, rest) = page.split_once("url: \"s3://my-bucket/").unwrap();
    let (prefix, _) = rest.split_once('"').unwrap();
    let services = [
        Service::new(prefix, "{app}", "", "web-1"),
        Service::new(&prefix.replace("prod", "staging"), "{app}", "", "web-2"),
        Service::new(&prefix.replace("shop", "billing"), "audit", "", "web-3"),
    ];
    let bucket = Bucket::filled_by(&services);
    let run = |service: &Service, args: &[&str]| {
        let machine = Rig::new("");
        let output = service.command(&machine, &bucket, args).output().unwrap();
        assert_succeeded(&output);
        [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap())
    };

    for (flags, verb) in [(&["--dry-run"][..], "would delete"), (&[], "deleting")] {
        let [_, notes] = run(
            &services[0],
            &[&["prune", "--keep", "30d", "--all-streams"], flags].concat(),
        );
        let note = format!("{verb} old logs of the stream \"cart\"");
        assert!(notes.contains(&note), "{notes}");
        assert!(!notes.contains("audit"), "{notes}");
    }
    for (index, service) in services.iter().enumerate().skip(1) {
        run(service, &["drain"]);
        assert_eq!(run(service, &["cat"])[0], format!("{index}\n"));
    }
    assert!(!bucket.0.objects().keys().any(|it| it.contains("shop/prod")));
}
