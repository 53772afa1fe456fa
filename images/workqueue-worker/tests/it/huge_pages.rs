//! The worker declines transparent huge pages, and commands keep the setting that it was started with.

use testing::child;
use testing::huge_pages::{self, DISABLED, ENABLED};

use crate::harness::Dir;

/// Writes the settings of the command, of its supervisor and of the worker. The supervisor changes its own back just
/// after the command has started.
const SCRIPT: &str = r#"
until grep -q 'THP_enabled:.0' /proc/$PPID/status; do sleep 0.05; done
worker=$(sed -n 's/^PPid:.//p' /proc/$PPID/status)
grep -h THP_enabled /proc/self/status /proc/$PPID/status /proc/$worker/status > "$WQ_OUT"
"#;
/// Starts a program without huge pages, as a container runtime may. 41 is `PR_SET_THP_DISABLE`.
const WITHOUT_HUGE_PAGES: &str = "import ctypes, os, sys; ctypes.CDLL(None).prctl(41, 1, 0, 0, 0); os.execv(sys.argv[1], sys.argv[1:])";

#[test]
fn only_commands_keep_the_setting_of_the_host() {
    huge_pages::require();
    for (wrapper, expected) in [
        (&["env"][..], ENABLED),
        (&["python3", "-c", WITHOUT_HUGE_PAGES], DISABLED),
    ] {
        let dir = Dir::new();
        dir.write("script", SCRIPT);
        // The second command has the supervisor of the first one.
        dir.write("in/a", "");
        dir.write("in/b", "");
        let script = dir.path("script").display().to_string();
        let flags = ["--jobs=1", "--max-attempts=1", "--timeout=30s"];
        let each = dir.each(&flags, &["sh", &script, "{in}", "{out}"]);
        let output = child::through(wrapper, &each).output().unwrap();

        let files = dir.files("out");
        for name in ["a", "b"] {
            let lines = files.get(name).map(|text| Vec::from_iter(text.lines()));
            assert_eq!(
                lines,
                Some(vec![expected, DISABLED, DISABLED]),
                "{output:?}"
            );
        }
    }
}
