//! Learns of a failover while it happens: from a subscription, or by polling if the Sentinel refuses that.

use std::time::Duration;

use retry_policy::RetryPolicy;
use routing::config::Address;
use tokio::time::{Instant, sleep};

use super::{address_in, address_of, field, list_replicas, open_and_query, primary_queries};
use crate::access::ServerError;
use crate::session::{Reply, Session};
use crate::source::PoolSource;
use crate::topology::{Discovery, Promotion};

/// Pauses before subscribing again.
const RESUBSCRIBE: RetryPolicy = RetryPolicy {
    first_pause: Duration::from_millis(500),
    pause_max: Duration::from_secs(10),
};
/// The Sentinel that leads a failover publishes this when it has instructed a replica to become the primary. It names
/// the new primary up to a second later, and writes to the former one would be lost meanwhile.
const PROMOTION_CHANNEL: &str = "+failover-state-wait-promotion";
const SUBSCRIBE: [&str; 4] = [
    "SUBSCRIBE",
    PROMOTION_CHANNEL,
    "+promoted-slave",
    "+switch-master",
];
/// Without a subscription, a failover loses the writes of this time.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// After this many polls, the proxy tries again to subscribe.
const POLLS_PER_ATTEMPT: u32 = 100;

/// Requests a refresh whenever this Sentinel reports a failover. Never returns.
pub(crate) async fn listen(source: PoolSource, address: Address) {
    let mut backoff = RESUBSCRIBE.backoff();
    loop {
        // The regular queries log a Sentinel that cannot be reached.
        if let Ok((mut session, [reply])) = open_and_query(&source, &address, [&SUBSCRIBE]).await {
            let is_subscribed = matches!(reply, Reply::List(_));
            if is_subscribed || reply.refusal().is_some() {
                backoff.reset();
            }
            if is_subscribed || poll_until_subscribed(&source, &mut session).await.is_ok() {
                report_failovers(&source, session).await;
            }
        }
        sleep(backoff.next_pause()).await;
    }
}

async fn poll_until_subscribed(
    source: &PoolSource,
    session: &mut Session,
) -> Result<(), ServerError> {
    let mut primaries = vec![Reply::Nil; source.discoveries.len()];
    loop {
        for _ in 0..POLLS_PER_ATTEMPT {
            for (discovery, previous) in source.discoveries.iter().zip(&mut primaries) {
                let primary = poll(session, discovery).await?;
                if primary != *previous {
                    *previous = primary;
                    discovery.expect_change();
                }
            }
            sleep(POLL_INTERVAL).await;
        }
        if let [Reply::List(_)] = session.query([&SUBSCRIBE]).await? {
            return Ok(());
        }
    }
}

/// Reports the promotion that [`PROMOTION_CHANNEL`] would announce. Returns the primary that the Sentinel names.
async fn poll(session: &mut Session, discovery: &Discovery) -> Result<Reply, ServerError> {
    let name = discovery.primary_name.as_deref().unwrap_or_default();
    let [state, primary] = primary_queries(name);
    let [state, primary] = session.query([&state, &primary]).await?;
    if field(&state, "failover-state") != "wait_promotion" {
        return Ok(primary);
    }

    let replicas = list_replicas(session, name).await?;
    let promoted = replicas
        .items()
        .iter()
        .find(|it| field(it, "flags").contains("promoted"));
    if let Some((replica, former_primary)) = promoted.and_then(address_in).zip(address_in(&state)) {
        discovery.set_promotion(Promotion {
            replica,
            former_primary,
            announced_at: Instant::now(),
        });
        discovery.expect_change();
    }
    Ok(primary)
}

/// Reads the messages of a subscription until its connection fails.
async fn report_failovers(source: &PoolSource, mut session: Session) {
    // There may have been a failover before the subscription began.
    for discovery in source.discoveries.iter() {
        discovery.wanted.notify_one();
    }
    while let Ok(message) = session.message().await {
        if let [kind, channel, text] = message.items()
            && kind.text() == "message"
        {
            report_failover(source, channel.text(), text.text());
        }
    }
}

fn report_failover(source: &PoolSource, channel: &str, text: &str) {
    // A message about a replica names its primary after `@`, and any other one begins with that name.
    let about_primary = text.split_once(" @ ").map_or(text, |(_, rest)| rest);
    let name = about_primary.split(' ').next();
    for discovery in source
        .discoveries
        .iter()
        .filter(|it| it.primary_name.as_deref() == name)
    {
        if channel == PROMOTION_CHANNEL
            && let Some(promotion) = read_promotion(text)
        {
            discovery.set_promotion(promotion);
        }
        discovery.expect_change();
    }
}

/// Reads `slave NAME HOST PORT @ NAME HOST PORT`, which has the replica and then its primary.
fn read_promotion(text: &str) -> Option<Promotion> {
    let words: Vec<&str> = text.split(' ').collect();
    let [_, _, host, port, "@", _, former_host, former_port] = words[..] else {
        return None;
    };
    Some(Promotion {
        replica: address_of(host, port)?,
        former_primary: address_of(former_host, former_port)?,
        announced_at: Instant::now(),
    })
}
