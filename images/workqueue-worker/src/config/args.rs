//! The flags of this image.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use queue_store::QueueStore;
use queue_store::redis::Contact;

use super::place::{self, StorePlace};
use super::redis_args::RedisArgs;

/// The image's own flags.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct Args {
    /// Address on which the queue serves its API and its web page. An address that other machines reach needs
    /// --token-file
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8650")]
    pub(crate) listen: SocketAddr,
    /// Folder for the data of the queue and for the files of running commands. Each queue and each
    /// worker needs its own. Default of `run --each`: OUT/.workqueue
    #[arg(long, value_name = "DIR", default_value = "workqueue", value_parser = crate::storage::bucket::local_path())]
    pub(crate) state: PathBuf,
    /// Where the queue keeps its items: `redb:DIR` for files in a folder, or the URL of a Redis or Valkey server, such
    /// as `redis://localhost:6379`. With a server, several processes can serve the queue, and it goes on if one
    /// of them fails
    /// [default: files in --state]
    #[arg(long, value_name = "STORE", value_parser = StorePlace::parse)]
    pub(crate) store: Option<StorePlace>,
    #[command(flatten)]
    pub(crate) redis: RedisArgs,
    /// URL at which the other processes of a queue on Redis reach this one. Default: the address with which this
    /// machine reaches Redis, and the port of --listen
    #[arg(long, value_name = "URL", value_parser = place::http_url)]
    pub(crate) advertise_url: Option<String>,
    /// How many commands may run at the same time. 0 means one for each processor
    #[arg(long, short, value_name = "N", default_value_t = 0)]
    pub(crate) jobs: u64,
    /// URL of the queue, for `work` and for commands such as `submit` and `status`. For a queue on Redis, name several
    /// of its processes, with commas: the next one is used when one fails
    #[arg(long, value_name = "URL", default_value = "http://127.0.0.1:8650")]
    pub(crate) url: String,
    /// Let the worker run only the commands of this stage. Can be given several times, or with commas
    /// [default: all stages]
    #[arg(long = "stage", value_name = "STAGE", value_delimiter = ',')]
    pub(crate) worker_stages: Vec<String>,
    /// Unix socket of a `workqueue-worker shim` in another container. The worker runs all commands there
    #[arg(long, value_name = "SOCKET")]
    pub(crate) shim: Option<PathBuf>,
    /// File with access tokens, one a line: `submit TOKEN`, `work TOKEN` or `admin TOKEN`. The queue accepts all
    /// of them; workers and commands send the one with the most rights
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
}

impl Args {
    /// Folder for the files of this process.
    pub(crate) fn state_folder(&self) -> Result<PathBuf> {
        let folder = match &self.store {
            Some(StorePlace::Files(folder)) => folder,
            _ => &self.state,
        };
        // Commands get paths in this folder, and may change their current folder.
        Ok(std::path::absolute(folder)?)
    }

    /// Whether other processes can take over the queue.
    pub(crate) fn is_shared(&self) -> bool {
        matches!(self.store, Some(StorePlace::Redis(_)))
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
        let state = self.state_folder()?;
        let Some(StorePlace::Redis(url)) = &self.store else {
            return QueueStore::files(&state);
        };
        QueueStore::redis(&self.redis.config(url, contact), &state)
    }
}
