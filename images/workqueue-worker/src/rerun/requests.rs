//! Sends the requests of a rerun, to a queue in this process or at a URL.

use anyhow::Result;
use queue::ask::Ask;
use queue::{Choice, Item, ItemId, State, ask};

use crate::protocol::reply::ReplyTo;
use crate::server::broker::Broker;

/// Number of items in a small page. Each item can hold inline files.
pub(crate) const PAGE_ITEMS: u64 = 200;

/// A queue that responds to requests.
pub(crate) trait Queue {
    async fn request<A: Ask + Clone>(&self, request: A) -> ReplyTo<A>;
}

impl Queue for Broker {
    async fn request<A: Ask + Clone>(&self, request: A) -> ReplyTo<A> {
        self.ask(request).await
    }
}

/// Chooses the items in a state, in pages that need little memory.
pub(crate) fn small_pages(state: State) -> Choice {
    Choice {
        state: Some(state),
        limit: Some(PAGE_ITEMS),
        ..Choice::default()
    }
}

/// Calls `visit` for each chosen item.
pub(crate) async fn for_each(
    queue: &impl Queue,
    mut choice: Choice,
    mut visit: impl FnMut(Item) -> Result<()>,
) -> Result<()> {
    let mut page = queue.request(ask::List(choice.clone())).await?;
    while page.next.is_some() {
        choice.after = page.next;
        // The queue's thread prepares the next page while this one is visited.
        let next = queue.request(ask::List(choice.clone()));
        let visits = async { page.items.into_iter().try_for_each(&mut visit) };
        let (next, visited) = tokio::join!(biased; next, visits);
        visited?;
        page = next?;
    }
    page.items.into_iter().try_for_each(visit)
}

/// The ids of the chosen items for which `is_selected` holds.
pub(crate) async fn select(
    queue: &impl Queue,
    choice: Choice,
    mut is_selected: impl FnMut(&Item) -> bool,
) -> Result<Vec<ItemId>> {
    let mut ids = Vec::new();
    let visit = |item| {
        if is_selected(&item) {
            ids.push(item.id);
        }
        Ok(())
    };
    for_each(queue, choice, visit).await?;
    Ok(ids)
}
