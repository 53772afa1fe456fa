//! The sidecar and `exec` decline transparent huge pages, and the user's commands keep the host's setting.

use testing::huge_pages::{self, DISABLED, ENABLED};
use testing::{Child, child, free_address};

const PROGRAM: &str = env!("CARGO_BIN_EXE_leader-elector");
/// Prints the setting of the command, after its supervisor and `exec` have changed theirs back.
const SCRIPT: &str = r#"
exec=$(sed -n 's/^PPid:.//p' /proc/$PPID/status)
for pid in $PPID $exec; do timeout 30 sh -c "until grep -q 'THP_enabled:.0' /proc/$pid/status; do sleep 0.05; done" || exit; done
grep THP_enabled /proc/self/status
"#;

#[test]
fn only_commands_keep_the_setting_of_the_host() {
    huge_pages::require();
    let http = format!("--http={}", free_address());
    let sidecar = Child::start(child::image(
        PROGRAM,
        &["--backend=single", "--election=jobs", &http],
    ));

    let mut exec = child::command(PROGRAM, &[&http, "exec", "--", "sh", "-c", SCRIPT]);
    let output = exec.output().unwrap();
    assert_eq!(
        String::from_utf8_lossy(&output.stdout).trim(),
        ENABLED,
        "{output:?}"
    );
    assert_eq!(huge_pages::setting_of(sidecar.pid()), DISABLED);
}
