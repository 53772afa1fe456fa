//! The flags of this image.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use management::settings::listen_address;
use queue::StageName;
use queue_store::QueueStore;
use queue_store::redis::Contact;

use super::redis_args::RedisArgs;
use super::store::{self, StoreLocation};
use crate::protocol::tokens::Tokens;
use crate::server::notify::NotifyProxy;

/// The image's own flags.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Address of the queue's API and web UI. A non-loopback address requires --token-file
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8650", value_parser = listen_address::parse)]
    pub(crate) listen: SocketAddr,
    /// Directory for queue data and the files of running commands; one per process. Default for `run --each`:
    /// OUT/.workqueue; for `make`: .workqueue
    #[arg(long, value_name = "DIR", default_value = "workqueue", value_parser = crate::storage::bucket::local_path())]
    pub(crate) state: PathBuf,
    /// Where items are stored: `redb:DIR` for local files, or a Redis or Valkey URL such as `redis://localhost:6379`
    /// for failover between several processes [default: files in --state]
    #[arg(long, value_name = "STORE", value_parser = StoreLocation::parse)]
    pub(crate) store: Option<StoreLocation>,
    #[command(flatten)]
    pub(crate) redis: RedisArgs,
    /// URL at which other processes of a queue on Redis reach this one. Default: the local address of the Redis
    /// connection, with the port of --listen
    #[arg(long, value_name = "URL", value_parser = store::http_url)]
    pub(crate) advertise_url: Option<String>,
    /// Maximum number of concurrent commands; 0 means one per CPU
    #[arg(long, short, value_name = "N", default_value_t = 0)]
    pub(crate) jobs: u64,
    /// URL of the queue, for `work` and client commands. Separate several with commas for failover
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8650")]
    pub(crate) url: String,
    /// Run only this stage's commands. Repeatable, or comma-separated [default: all stages]
    #[arg(long = "stage", value_name = "STAGE", value_delimiter = ',')]
    pub(crate) worker_stages: Vec<StageName>,
    /// Unix socket of a `workqueue-worker shim` in another container, which runs all commands for this worker
    #[arg(long, value_name = "SOCKET")]
    pub(crate) shim: Option<PathBuf>,
    /// File with one access token per line: `submit TOKEN`, `work TOKEN` or `admin TOKEN`. The queue accepts all of
    /// them; workers and clients send the most privileged one
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// HTTP proxy for the webhooks of `notify` and --notify, such as http://proxy:3128. HTTPS_PROXY is ignored
    #[arg(long, value_name = "URL", value_parser = NotifyProxy::parse)]
    pub(crate) notify_proxy: Option<NotifyProxy>,
}

impl Args {
    /// Directory for the files of this process.
    pub(crate) fn state_dir(&self) -> Result<PathBuf> {
        let dir = match &self.store {
            Some(StoreLocation::Files(dir)) => dir,
            _ => &self.state,
        };
        // Commands get paths in this directory, and may change their current directory.
        Ok(std::path::absolute(dir)?)
    }

    /// Reads the access tokens, if there is a file for them.
    pub(crate) fn read_tokens(&self) -> Result<Tokens> {
        match &self.token_file {
            Some(path) => Tokens::read(path),
            None => Ok(Tokens::default()),
        }
    }

    /// Whether other processes can take over the queue.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(self.store, Some(StoreLocation::Redis(_)))
    }

    /// Opens the records of the queue for a process that serves them.
    ///
    /// # Errors
    /// See [`QueueStore::files`] and [`QueueStore::redis`].
    pub(crate) fn open_store(&self) -> Result<QueueStore> {
        let contact = match &self.advertise_url {
            Some(url) => Contact::Url(url.clone()),
            None => Contact::Listener(self.listen),
        };
        self.open(contact)
    }

    /// Opens the records of the queue for this process alone, as `export` and `import` need them.
    ///
    /// # Errors
    /// Another process serves the queue, or see [`Args::open_store`].
    pub(crate) fn open_store_alone(&self) -> Result<QueueStore> {
        let store = self.open(Contact::Unreachable)?;
        ensure!(
            store.is_open(),
            "another process serves the queue in --store; stop all its processes first. After a \
             crash of one, wait 10 seconds"
        );
        Ok(store)
    }

    fn open(&self, contact: Contact) -> Result<QueueStore> {
        let state = self.state_dir()?;
        let Some(StoreLocation::Redis(url)) = &self.store else {
            return QueueStore::files(&state);
        };
        QueueStore::redis(&self.redis.config(url, contact), &state)
    }
}
