//! Tests `ignore-older`.

use std::time::{Duration, SystemTime};

use tailing::tail::Incident;

use super::volume::Volume;

fn add_old(volume: &Volume, name: &str, text: &str) {
    let written = SystemTime::now() - Duration::from_hours(30 * 24);
    testing::file_system::set_written_at(&volume.open(name, text), written);
}

#[test]
fn an_old_file_is_neither_saved_nor_deleted_until_it_grows() {
    let mut volume = Volume::new("*.log*", "ignore-older: 7d\ndelete-after: 2s");
    volume.run(1);
    add_old(&volume, "app.log.3", "oldest\n");
    add_old(&volume, "app.log.2", "old\n");
    add_old(&volume, "quiet.log", "quiet\n");
    volume.append("app.log.1", "rotated\n");
    volume.append("app.log", "live\n");
    volume.run(1);
    volume.remove("app.log.3");
    volume.run(30);
    assert_eq!(volume.saved(), ["live", "rotated"]);
    assert_eq!(volume.names(), ["app.log", "app.log.2", "quiet.log"]);
    assert_eq!(volume.lag().ignored_files, 2);
    assert_eq!(volume.count(Incident::Missed), 0);

    volume.append("quiet.log", "woken\n");
    volume.run(3);
    assert_eq!(volume.saved(), ["live", "quiet", "rotated", "woken"]);

    volume.reconfigure("ignore-older: 7d", "");
    volume.run(3);
    assert_eq!(volume.saved(), ["live", "old", "quiet", "rotated", "woken"]);
}

#[test]
fn a_partly_saved_log_is_completed_however_old_it_is() {
    let changes: [fn(&mut Volume); 4] = [
        |_| {},
        |volume| volume.rename("app.log", "app.log.1"),
        |volume| volume.compress("app.log", "app.log.1.zst"),
        Volume::change_device_number,
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let mut volume = Volume::new("*.log*", "ignore-older: 7d");
        volume.append("app.log", "1\n");
        volume.run(3);
        volume.stop();
        volume.append("app.log", "2\n");
        volume.append("other.log", "never seen\n");
        change(&mut volume);
        volume.skip_days(30);
        volume.run_until_decompressed();
        volume.run(30);
        assert_eq!(volume.saved(), ["1", "2"], "change {index}");
    }
}
