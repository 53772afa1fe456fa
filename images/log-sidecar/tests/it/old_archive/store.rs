//! An S3 server in memory that can pretend to have two million old objects. The benchmark uses it too.

use std::collections::BTreeMap;
use std::io;
use std::net::TcpStream;
use std::ops::{Bound, RangeInclusive};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use parking_lot::{Mutex, MutexGuard};
use testing::server::{Request, Server, respond};

/// Ten logs have made one object per minute for this many days: 2,016,000 objects.
const DAYS: i64 = 140;
const LOGS: i64 = 10;
const OBJECTS_PER_DAY: u64 = 1440;
/// Objects of this age are in GLACIER, and so are all objects of the first log.
const COLD_DAYS: i64 = 30;
const PAGE_KEYS: usize = 1000;
const HEADERS: &str = "ETag: \"e\"\r\nLast-Modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";

pub(super) struct Store {
    server: Server,
    bucket: Arc<Mutex<Bucket>>,
}

#[derive(Default)]
pub(super) struct Bucket {
    pub(super) objects: BTreeMap<String, Vec<u8>>,
    /// The error code with which reads of an object, or of the objects in a directory, are refused.
    pub(super) refusals: BTreeMap<String, &'static str>,
    /// Whether every request but PUT is denied.
    pub(super) is_write_only: bool,
    /// Whether the next object is stored, but its upload is reported as failed.
    pub(super) loses_response: bool,
    /// Whether an existing object is reported as Azure does it for credentials that may only create.
    pub(super) forbids_overwrites: bool,
    /// Whether listings say that the real objects were uploaded just now, and not long ago.
    pub(super) has_recent_uploads: bool,
    pub(super) counts: Counts,
    /// The directories of the old generations, by their last keys.
    old_dirs: BTreeMap<String, String>,
    old_object: Vec<u8>,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) lists: usize,
    pub(super) listed_keys: usize,
    pub(super) reads: usize,
    pub(super) refused: usize,
    /// New objects with log lines.
    pub(super) uploads: usize,
}

// === impl Store ===

impl Store {
    pub(super) fn start() -> Self {
        Self::with_delay(|| ())
    }

    /// Starts a store that calls `delay` before each response.
    pub(super) fn with_delay(delay: impl Fn() + Send + Sync + 'static) -> Self {
        let bucket = Arc::new(Mutex::new(Bucket::default()));
        let served = Arc::clone(&bucket);
        let server = Server::streaming(move |request, client| {
            delay();
            served.lock().serve(request, client)
        });
        Self { server, bucket }
    }

    pub(super) fn endpoint(&self) -> String {
        format!("http://{}", self.server.address)
    }

    pub(super) fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock()
    }

    /// Returns the requests since the last call.
    pub(super) fn take_counts(&self) -> Counts {
        std::mem::take(&mut self.bucket().counts)
    }
}

// === impl Bucket ===

impl Bucket {
    /// Replaces all objects by an old archive of the stream `web`. Each old object is a copy of the first present one.
    pub(super) fn grow_old(&mut self, prefix: &str) {
        self.grow_old_by(prefix, 1..=DAYS);
    }

    /// Does the same as [`Bucket::grow_old`], for the days of these ages.
    pub(super) fn grow_old_by(&mut self, prefix: &str, ages: RangeInclusive<i64>) {
        self.old_object = std::mem::take(&mut self.objects)
            .into_values()
            .next()
            .unwrap();
        for age in ages {
            let born = Timestamp::now() - SignedDuration::from_hours(24 * age);
            let prefix = prefix.replace("{date}", &born.strftime("%F").to_string());
            for log in 1..=LOGS {
                let prefix = prefix.replace("{hour}", &format!("{log:02}"));
                let dir = format!("{prefix}/web/{log}-{:x}-0", born.as_nanosecond());
                if age >= COLD_DAYS || log == 1 {
                    self.refusals.insert(dir.clone(), "InvalidObjectState");
                }
                self.old_dirs
                    .insert(old_key(&dir, OBJECTS_PER_DAY - 1), dir);
            }
        }
    }

    fn serve(&mut self, request: &Request, client: &mut TcpStream) -> io::Result<()> {
        let (path, query) = request.path.split_once('?').unwrap_or((&request.path, ""));
        let key = decoded(path.strip_prefix("/bucket/").unwrap_or_default());
        match request.method.as_str() {
            "PUT" if self.forbids_overwrites && self.objects.contains_key(&key) => {
                self.refuse(client, "UnauthorizedBlobOverwrite")
            }
            "PUT" => {
                let status = self.put(key, request);
                respond(client, status, HEADERS, "")
            }
            _ if self.is_write_only => self.refuse(client, "AccessDenied"),
            "DELETE" => {
                self.objects.remove(&key);
                respond(client, 204, "", "")
            }
            "POST" => respond(client, 200, "", self.delete_all(request.text())),
            _ if query.contains("list-type") => respond(client, 200, "", self.page(query)),
            _ => self.read(&key, request, client),
        }
    }

    fn put(&mut self, key: String, request: &Request) -> u16 {
        if request.header("if-none-match").is_some() && self.objects.contains_key(&key) {
            return 412;
        }
        self.counts.uploads += usize::from(key.ends_with(".zst"));
        self.objects.insert(key, request.body.clone());
        if std::mem::take(&mut self.loses_response) {
            500
        } else {
            200
        }
    }

    fn delete_all(&mut self, request: &str) -> String {
        let mut deleted = String::new();
        for part in request.split("<Key>").skip(1) {
            let (key, _) = part.split_once('<').unwrap();
            self.objects.remove(key);
            deleted += &format!("<Deleted><Key>{key}</Key></Deleted>");
        }
        format!("<DeleteResult>{deleted}</DeleteResult>")
    }

    fn refuse(&mut self, client: &mut TcpStream, code: &str) -> io::Result<()> {
        self.counts.refused += 1;
        respond(
            client,
            403,
            "",
            format!("<Error><Code>{code}</Code></Error>"),
        )
    }

    fn read(&mut self, key: &str, request: &Request, client: &mut TcpStream) -> io::Result<()> {
        self.counts.reads += 1;
        let (dir, _) = key.rsplit_once('/').unwrap();
        let is_old = self
            .old_dirs
            .contains_key(&old_key(dir, OBJECTS_PER_DAY - 1));
        let Some(object) = self.objects.get(key).or(is_old.then_some(&self.old_object)) else {
            return respond(client, 404, "", "");
        };
        let length = object.len();
        if request.method == "HEAD" {
            let head = format!("HTTP/1.1 200 OK\r\n{HEADERS}Content-Length: {length}\r\n\r\n");
            return io::Write::write_all(client, head.as_bytes());
        }
        if let Some(&code) = self.refusals.get(key).or(self.refusals.get(dir)) {
            return self.refuse(client, code);
        }
        let Some(range) = request.header("range") else {
            return respond(client, 200, HEADERS, object);
        };
        let (first, last) = range.trim_start_matches("bytes=").split_once('-').unwrap();
        let headers = format!("{HEADERS}Content-Range: bytes {first}-{last}/{length}\r\n");
        respond(
            client,
            206,
            &headers,
            &object[first.parse().unwrap()..=last.parse().unwrap()],
        )
    }

    fn page(&mut self, query: &str) -> String {
        let parameter = |name: &str| {
            query
                .split('&')
                .find_map(|pair| pair.strip_prefix(name))
                .map(decoded)
        };
        let prefix = parameter("prefix=").unwrap_or_default();
        let has_delimiter = parameter("delimiter=").is_some();
        let mut after = parameter("continuation-token=").unwrap_or_else(|| prefix.clone());
        let mut dirs = Vec::new();
        let mut objects = Vec::new();
        let mut token = String::new();
        while let Some((key, size)) = self
            .next_key(&after)
            .filter(|(key, _)| key.starts_with(&prefix))
        {
            if dirs.len() + objects.len() == PAGE_KEYS {
                token = format!("<NextContinuationToken>{after}</NextContinuationToken>");
                break;
            }
            if has_delimiter && let Some((name, _)) = key[prefix.len()..].split_once('/') {
                dirs.push(format!(
                    "<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>"
                ));
                after = format!("{prefix}{name}/~");
            } else {
                let time = match self.has_recent_uploads && self.objects.contains_key(&key) {
                    true => Timestamp::now().to_string(),
                    false => "2026-01-01T00:00:00Z".to_owned(),
                };
                objects.push(format!(
                    "<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>{time}</LastModified></Contents>"
                ));
                after = key;
            }
        }
        self.counts.lists += 1;
        self.counts.listed_keys += dirs.len() + objects.len();
        format!(
            "<ListBucketResult>{}{}{token}</ListBucketResult>",
            objects.concat(),
            dirs.concat()
        )
    }

    /// The first key after this one, and the size of its object.
    fn next_key(&self, after: &str) -> Option<(String, usize)> {
        let range = (Bound::Excluded(after), Bound::Unbounded);
        let real = self
            .objects
            .range::<str, _>(range)
            .next()
            .map(|(key, object)| (key.clone(), object.len()));
        let old = self.old_dirs.range::<str, _>(range).next().map(|(_, dir)| {
            let previous = after
                .strip_prefix(dir)
                .and_then(|name| name.get(1..21)?.parse::<u64>().ok());
            (
                old_key(dir, previous.map_or(0, |number| number + 1)),
                self.old_object.len(),
            )
        });
        real.into_iter().chain(old).min()
    }
}

fn old_key(dir: &str, number: u64) -> String {
    format!("{dir}/{number:020}.zst")
}

/// Undoes the percent-encoding of the characters that keys have here.
fn decoded(text: &str) -> String {
    text.replace("%2F", "/")
        .replace("%3D", "=")
        .replace("%7E", "~")
}
