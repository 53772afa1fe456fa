//! Resolves the hosts of requests, so that a lookup that outlasts one request serves the next one.

use reqwest::dns::{Addrs, Name, Resolve, Resolving};

pub(crate) struct Resolver;

impl Resolve for Resolver {
    fn resolve(&self, host: Name) -> Resolving {
        // The client replaces the port 0 with that of the URL.
        let name = format!("{}:0", host.as_str());
        Box::pin(async move {
            let addresses = resolver::look_up_for_connection(&name).await?;
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}
