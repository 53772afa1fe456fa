use std::collections::BTreeMap;

use clap::FromArgMatches;
use jmx::serialization::sample::Sample;
use jmx::session::fake::{Action, Call, Fake, names};
use jmx::session::methods;
use management::Drain;

use super::*;
use crate::pull::Deadlines;

fn args() -> Args {
    let command = <Args as clap::Args>::augment_args(clap::Command::new("x").no_binary_name(true));
    Args::from_arg_matches(&command.get_matches_from(Vec::<String>::new())).unwrap()
}

fn bind(file: &std::path::Path) -> AppState {
    let request = Request::Own {
        args: args(),
        file: Some(file.to_owned()),
    };
    let mut config = Config::load(&request, &BTreeMap::<String, String>::new()).unwrap();
    config.web.listen = "127.0.0.1:0".to_owned();
    let mut shared = SharedArgs::defaults(&IMAGE);
    shared.probe_addr = ([127, 0, 0, 1], 0).into();
    shared.admin_addr = ([127, 0, 0, 1], 0).into();
    let handle = Builder::detached(IMAGE, &shared).unwrap().start().unwrap();
    AppState::bind(&handle, config, Instant::now()).unwrap()
}

#[test]
fn sessions_of_probe_targets_are_closed_at_shutdown() {
    let fake = Fake::start(|call: &Call| match call.hash {
        hash if hash == methods::QUERY_NAMES.hash => Action::Value(names(&[])),
        hash if hash == methods::GET_DEFAULT_DOMAIN.hash => {
            Action::Value(Sample::new().string("d"))
        }
        _ => Action::Void,
    });
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("own.yml");
    let target = format!("127.0.0.1:{}", fake.port);
    let text = format!("modules:\n  m: {{type: jmx}}\ntargets: [\"{target}\"]\n");
    std::fs::write(&file, text).unwrap();
    let app = Arc::new(bind(&file));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let now = Instant::now();
    let deadlines = Deadlines {
        now,
        expires_at: now + Duration::from_secs(60),
        has_scraper_timeout: false,
    };
    let live = app.live();
    let snapshot = runtime
        .block_on(live.probes.probe(&target, None, deadlines))
        .unwrap();
    assert_eq!(snapshot.error, None);
    assert_eq!(fake.calls(methods::CLOSE), []);
    Work {
        app,
        awaits_scrape: false,
    }
    .close();
    assert_eq!(fake.calls(methods::CLOSE).len(), 1);
}
