//! Repeats the logins that were refused or needed an earlier password, so that the status stays current.
//!
//! Open connections never authenticate again, and an idle pool opens no new ones.

use std::time::Duration;

use routing::Failure;
use tokio::time::sleep;

use super::target;
use crate::workers::ServedPool;

const PAUSE: Duration = Duration::from_secs(5);

pub(super) async fn watch(pool: ServedPool) {
    let Some(login) = &pool.source.access.login else {
        return;
    };
    if !login.has_file() && !pool.health.has_health_checks() {
        return;
    }

    loop {
        sleep(PAUSE).await;
        let fallbacks = login.fallbacks();
        for (index, server) in pool.health.servers.iter_enumerated() {
            if !server.refuses_login() && !fallbacks.contains(&server.address.to_string()) {
                continue;
            }
            match target(&pool, index).open_and_log_in().await {
                // This login selects no database, so it cannot tell whether the server still refuses one.
                Ok(_) if pool.conf.redis_db == 0 => server.login_accepted(),
                Err(error) if error.failure != Failure::Handshake => {
                    pool.links[index].note_error(&error);
                }
                Ok(_) | Err(_) => {}
            }
        }
    }
}
