//! All Redis commands that the proxy knows: how many arguments they have, where their keys are, and which servers
//! get them.

use std::sync::LazyLock;

use crate::keys::{Arguments, Key, Layout};

/// Which servers get a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// The server of the only key, which is the argument with this number. The name of the command has the number 0.
    Key(u8),
    /// The server that has all keys. The command is refused if they are on different servers.
    Keys(Layout),
    /// The server of the first argument, for `HSCAN`, `SSCAN` and `ZSCAN`. Clients are disconnected after an error.
    Scan,
    /// The servers of all arguments. Each replies with an array that has an element for each of its keys.
    SplitArray,
    /// The servers of all arguments. Each replies with an integer, and the client gets the sum.
    SplitSum,
    /// The servers of all keys, each of which is followed by its value. Each server replies with `+OK`.
    SplitPairs,
    /// Any server, because all of them give the same reply.
    Anywhere,
    /// The server that has all keys, on a dedicated connection while the command waits.
    Blocking(Layout),
    /// The server that has all keys, on a dedicated connection until its transaction ends.
    Watch,
    /// The servers of the channels, on dedicated connections.
    Subscribe(Channels),
    /// The servers on which the client has subscribed.
    Unsubscribe(Channels),
    /// The only server of a pool. Some of these commands can also go to all servers.
    Keyless(Keyless),
    /// One server after the other, for `SCAN`.
    ScanServers,
    /// No server until `EXEC`, for the commands that begin and end a transaction.
    Transaction,
    /// No server: the proxy replies itself.
    Local(Local),
    /// No server: the client gets an error with this reason.
    Refused(&'static str),
}

/// Reason to refuse commands for administrators.
pub(crate) const OPERATES: &str = "it manages a single server; connect to that server directly";

/// The kinds of subscriptions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Channels {
    /// Channels of `PUBLISH`.
    Plain,
    /// Patterns for channels of `PUBLISH`.
    Patterns,
    /// Channels of `SPUBLISH`.
    Sharded,
}

/// Commands without keys that concern the state of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keyless {
    /// `SCRIPT`.
    Script,
    /// `FUNCTION`.
    Function,
    /// `KEYS`.
    Keys,
    /// `DBSIZE`.
    Count,
    /// `FLUSHDB`.
    Flush,
    /// `PUBSUB`.
    PubSub,
    /// `WAIT` and `WAITAOF`.
    Wait,
    /// Commands that need nothing but a pool with one server.
    Other,
}

/// Commands to which the proxy replies itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is the Redis command of that name")]
pub enum Local {
    Ping,
    Quit,
    Auth,
    Hello,
    Client,
    Select,
    Echo,
    Info,
    Time,
    Reset,
    Unwatch,
}

/// A Redis command.
#[derive(Debug)]
pub struct Command {
    /// Name in lower case.
    pub name: &'static str,
    /// Which servers get the command.
    pub route: Route,
    /// Minimum number of arguments that nutcracker accepts, the name included.
    pub args_min: u32,
    /// Maximum number of arguments that nutcracker accepts, the name included.
    pub args_max: u32,
    /// Whether nutcracker 0.5.0 knows the command. Strict pools refuse the others as unknown.
    pub in_nutcracker: bool,
    /// Whether a replica may serve the command.
    pub suits_replicas: bool,
}

/// Any number of arguments.
const ANY: u32 = u32::MAX;

/// The fields of several commands: route, `args_min`, `args_max`, and the names.
type Row = (Route, u32, u32, &'static str);

/// The commands that nutcracker 0.5.0 supports.
const NUTCRACKER_ROWS: &[Row] = &[
    (
        Route::Key(1),
        2,
        2,
        "persist pttl ttl type dump decr get getdel incr strlen hgetall hkeys hlen hvals llen \
         scard smembers zcard",
    ),
    (
        Route::Key(1),
        3,
        3,
        "expire expireat pexpire pexpireat move append decrby getbit getset incrby incrbyfloat \
         setnx hexists hget hstrlen lindex sismember zrank zrevrank zscore",
    ),
    (
        Route::Key(1),
        4,
        4,
        "getrange psetex setbit setex setrange hincrby hincrbyfloat hsetnx lrange lrem lset ltrim \
         zcount zlexcount zincrby zremrangebylex zremrangebyrank zremrangebyscore",
    ),
    (Route::Key(1), 5, 5, "linsert"),
    (
        Route::Key(1),
        2,
        ANY,
        "bitcount bitpos bitfield getex set hdel hmget hmset hset hrandfield lpush lpushx rpush \
         rpushx lpop rpop lpos sadd srem srandmember spop smismember pfadd zadd zmscore zpopmax \
         zpopmin zrandmember zrange zrangebylex zrangebyscore zrem zrevrange zrevrangebylex \
         zrevrangebyscore geoadd geodist geohash geopos geosearch restore",
    ),
    (Route::Scan, 2, ANY, "hscan sscan zscan"),
    (Route::Keys(Layout::Two), 3, 3, "rpoplpush"),
    (Route::Keys(Layout::Two), 4, 4, "smove"),
    (Route::Keys(Layout::Two), 5, 5, "lmove"),
    (
        Route::Keys(Layout::Two),
        2,
        ANY,
        "copy geosearchstore zrangestore",
    ),
    (
        Route::Keys(Layout::From(1)),
        2,
        ANY,
        "pfcount pfmerge sdiff sdiffstore sinter sinterstore sunion sunionstore",
    ),
    (
        Route::Keys(Layout::DestinationAndCounted),
        2,
        ANY,
        "zdiffstore zinterstore zunionstore",
    ),
    (
        Route::Keys(Layout::Counted(1)),
        2,
        ANY,
        "zdiff zinter zunion",
    ),
    (Route::Keys(Layout::Counted(2)), 4, ANY, "eval evalsha"),
    (Route::Keys(Layout::Sort), 2, ANY, "sort"),
    (Route::Keys(Layout::Radius(6)), 2, ANY, "georadius"),
    (Route::Keys(Layout::Radius(5)), 2, ANY, "georadiusbymember"),
    (Route::SplitArray, 2, ANY, "mget"),
    (Route::SplitSum, 2, ANY, "del unlink touch exists"),
    (Route::SplitPairs, 3, ANY, "mset"),
    (Route::Anywhere, 1, ANY, "command"),
    (Route::Anywhere, 1, ANY, "lolwut"),
    (Route::Local(Local::Ping), 1, 2, "ping"),
    (Route::Local(Local::Quit), 1, ANY, "quit"),
    (Route::Local(Local::Auth), 2, 3, "auth"),
];

/// The commands that nutcracker 0.5.0 does not support.
const OTHER_ROWS: &[Row] = &[
    (Route::Local(Local::Hello), 1, ANY, "hello"),
    (Route::Local(Local::Client), 2, ANY, "client"),
    (Route::Local(Local::Select), 2, 2, "select"),
    (Route::Local(Local::Echo), 2, 2, "echo"),
    (Route::Local(Local::Info), 1, ANY, "info"),
    (Route::Local(Local::Time), 1, 1, "time"),
    (Route::Local(Local::Reset), 1, 1, "reset"),
    (Route::Local(Local::Unwatch), 1, 1, "unwatch"),
    (
        Route::Key(1),
        2,
        ANY,
        "expiretime pexpiretime substr bitfield_ro georadius_ro \
         georadiusbymember_ro xadd xack xautoclaim xclaim xdel xlen xpending xrange xrevrange \
         xtrim xsetid hexpire hexpireat hpexpire hpexpireat hexpiretime hpexpiretime hpersist \
         httl hpttl hgetdel hgetex hsetex xackdel xdelex delex digest delifeq",
    ),
    (Route::Key(2), 3, ANY, "object xgroup xinfo"),
    (
        Route::Keys(Layout::Counted(1)),
        3,
        ANY,
        "sintercard zintercard lmpop zmpop",
    ),
    (
        Route::Keys(Layout::Counted(2)),
        4,
        ANY,
        "eval_ro evalsha_ro fcall fcall_ro",
    ),
    (Route::Keys(Layout::Two), 2, ANY, "lcs rename renamenx"),
    (Route::Keys(Layout::From(2)), 2, ANY, "bitop"),
    (Route::Keys(Layout::Pairs), 2, ANY, "msetnx"),
    (Route::Keys(Layout::CountedPairs), 2, ANY, "msetex"),
    (Route::Keys(Layout::Sort), 2, ANY, "sort_ro"),
    (Route::Keys(Layout::Streams), 4, ANY, "xread xreadgroup"),
    // The module JSON declares only the first key of this command.
    (Route::Keys(Layout::AllButLast), 3, ANY, "json.mget"),
    (
        Route::Blocking(Layout::AllButLast),
        3,
        ANY,
        "blpop brpop bzpopmax bzpopmin",
    ),
    (Route::Blocking(Layout::Two), 4, ANY, "blmove brpoplpush"),
    (Route::Blocking(Layout::Counted(2)), 5, ANY, "blmpop bzmpop"),
    (Route::ScanServers, 2, ANY, "scan"),
    (Route::Transaction, 1, 1, "discard exec multi"),
    (Route::Watch, 2, ANY, "watch"),
    // A channel has a server, like a key.
    (Route::Key(1), 3, 3, "publish spublish"),
    (Route::Subscribe(Channels::Plain), 2, ANY, "subscribe"),
    (Route::Subscribe(Channels::Patterns), 2, ANY, "psubscribe"),
    (Route::Subscribe(Channels::Sharded), 2, ANY, "ssubscribe"),
    (Route::Unsubscribe(Channels::Plain), 1, ANY, "unsubscribe"),
    (
        Route::Unsubscribe(Channels::Patterns),
        1,
        ANY,
        "punsubscribe",
    ),
    (
        Route::Unsubscribe(Channels::Sharded),
        1,
        ANY,
        "sunsubscribe",
    ),
    (Route::Keyless(Keyless::Script), 2, ANY, "script"),
    (Route::Keyless(Keyless::Function), 2, ANY, "function"),
    (Route::Keyless(Keyless::Keys), 2, 2, "keys"),
    (Route::Keyless(Keyless::Count), 1, 1, "dbsize"),
    (Route::Keyless(Keyless::Flush), 1, ANY, "flushdb"),
    (Route::Keyless(Keyless::PubSub), 2, ANY, "pubsub"),
    (Route::Keyless(Keyless::Wait), 3, ANY, "wait waitaof"),
    (
        Route::Keyless(Keyless::Other),
        1,
        1,
        "lastsave randomkey role",
    ),
    (
        Route::Refused(OPERATES),
        1,
        ANY,
        "acl asking bgrewriteaof bgsave cluster config debug failover flushall latency \
         migrate module monitor pfdebug pfselftest psync readonly readwrite replconf replicaof \
         restore-asking save shutdown slaveof slowlog swapdb sync",
    ),
];

/// The commands with keys that Redis marks read-only. Left out are those that depend on one server's state: cursors,
/// cached scripts, access times, and `XREAD`, which may block.
const REPLICA_COMMANDS: &str = "bitcount bitfield_ro bitpos dump exists expiretime geodist geohash geopos \
    georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists hexpiretime hget hgetall hkeys hlen hmget \
    hpexpiretime hpttl hrandfield hstrlen httl hvals lcs lindex llen lpos lrange mget pexpiretime pfcount pttl scard \
    sdiff sinter sintercard sismember smembers smismember sort_ro srandmember strlen substr sunion ttl type xlen \
    xpending xrange xrevrange zcard zcount zdiff zinter zintercard zlexcount zmscore zrandmember zrange zrangebylex \
    zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscore zunion";

/// Number of slots in the hash table: a power of two, and more than twice the number of commands.
const SLOTS: usize = 1024;

/// A hash table of all commands. If a slot is taken, the next free one is used.
struct Table {
    commands: Vec<Command>,
    /// For each slot the index in `commands` plus one, or 0 if the slot is free.
    slots: [u16; SLOTS],
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let mut table = Table {
        commands: Vec::new(),
        slots: [0; SLOTS],
    };
    let nutcracker_rows = NUTCRACKER_ROWS.iter().map(|row| (row, true));
    let other_rows = OTHER_ROWS.iter().map(|row| (row, false));
    for ((route, args_min, args_max, names), in_nutcracker) in nutcracker_rows.chain(other_rows) {
        for name in names.split_whitespace() {
            if find(&table, name.as_bytes()).is_some() {
                continue;
            }
            let mut slot = slot_of(name.as_bytes());
            while table.slots[slot] != 0 {
                slot = (slot + 1) % SLOTS;
            }
            table.commands.push(Command {
                name,
                route: *route,
                args_min: *args_min,
                args_max: *args_max,
                in_nutcracker,
                suits_replicas: REPLICA_COMMANDS.split_whitespace().any(|it| it == name),
            });
            table.slots[slot] = table.commands.len() as u16;
        }
    }
    table
});

/// The slot in which the search for a command begins.
#[inline]
fn slot_of(name: &[u8]) -> usize {
    let mut hash = name.len() as u32;
    for &byte in name {
        // Setting bit 5 makes letters lower case. Some other bytes become equal too, but `find` compares the names.
        hash = (hash ^ u32::from(byte | 0x20)).wrapping_mul(0x0100_0193);
    }
    (hash ^ (hash >> 15)) as usize % SLOTS
}

#[inline]
fn find<'a>(table: &'a Table, name: &[u8]) -> Option<&'a Command> {
    let mut slot = slot_of(name);
    loop {
        let index = table.slots[slot];
        if index == 0 {
            return None;
        }
        let command = &table.commands[usize::from(index) - 1];
        if command.name.as_bytes().eq_ignore_ascii_case(name) {
            return Some(command);
        }
        slot = (slot + 1) % SLOTS;
    }
}

/// Finds a command by its name, in upper or lower case.
#[inline]
pub fn lookup(name: &[u8]) -> Option<&'static Command> {
    find(&TABLE, name)
}

impl Channels {
    /// The name of the command that subscribes.
    pub fn subscribe(self) -> &'static str {
        match self {
            Channels::Plain => "subscribe",
            Channels::Patterns => "psubscribe",
            Channels::Sharded => "ssubscribe",
        }
    }

    /// The name of the command that ends subscriptions.
    pub fn unsubscribe(self) -> &'static str {
        match self {
            Channels::Plain => "unsubscribe",
            Channels::Patterns => "punsubscribe",
            Channels::Sharded => "sunsubscribe",
        }
    }
}

impl Command {
    /// All keys that the command uses. Empty for commands that the proxy refuses or handles locally.
    pub fn keys(&self, args: Arguments<'_>) -> Vec<Key> {
        match self.route {
            Route::Key(at) => args.keys_from(usize::from(at), 1).take(1).collect(),
            Route::Scan => args.keys_from(1, 1).take(1).collect(),
            Route::Keys(layout) | Route::Blocking(layout) => layout.keys(args),
            Route::SplitArray | Route::SplitSum | Route::Watch => Layout::From(1).keys(args),
            Route::SplitPairs => Layout::Pairs.keys(args),
            Route::Anywhere
            | Route::Keyless(_)
            | Route::Subscribe(_)
            | Route::Unsubscribe(_)
            | Route::ScanServers
            | Route::Transaction
            | Route::Local(_)
            | Route::Refused(_) => Vec::new(),
        }
    }

    /// Whether a command with `args` arguments, the name included, has the argument that decides the server. The
    /// server replies with an error if the number is wrong for another reason.
    #[inline]
    pub fn takes(&self, args: usize) -> bool {
        match self.route {
            Route::Key(at) | Route::Keys(Layout::Counted(at)) => args > usize::from(at),
            Route::Keys(Layout::Streams) => self.is_in_range(args),
            Route::Keys(_) => args > 1,
            _ => self.is_in_range(args),
        }
    }

    /// Whether nutcracker 0.5.0 accepts the command with `args` arguments, the name included.
    #[inline]
    pub fn takes_strict(&self, args: usize) -> bool {
        let args_max = match (self.route, self.name) {
            (Route::Local(Local::Auth), _) => 2,
            (Route::Local(_), _) | (_, "command") => 1,
            _ => usize::MAX,
        };
        self.in_nutcracker && args <= args_max && self.is_in_range(args)
    }

    #[inline]
    fn is_in_range(&self, args: usize) -> bool {
        let args = args as u64;
        (u64::from(self.args_min)..=u64::from(self.args_max)).contains(&args)
            && !(self.route == Route::SplitPairs && args.is_multiple_of(2))
    }
}

/// All commands, for documentation and tests.
pub fn all() -> impl Iterator<Item = &'static Command> {
    TABLE.commands.iter()
}
