//! Handles the Redis commands to which the proxy replies itself, because no single server represents the pool.

use cache_pools::rejections::Remedy;
use cache_protocol::commands::Local;
use cache_protocol::decimal;
use cache_protocol::keys::Arguments;
use cache_protocol::resp::{RespVersion, push_bulk, push_header};

use super::watch::unwatch;
use super::{continuity, subscriptions};
use crate::client::Client;
use crate::client::replies::CloseState;
use crate::client::session::Session;
use crate::connection::dedicated::{close_subscriptions, disconnect};
use crate::connection::upstreams::Upstreams;
use crate::ejection::Version;
use crate::forward::{Handled, close_after_error, note_rejection};
use crate::passthrough;
use crate::pool::PoolPlan;
use crate::table::{PoolIndex, ServerIndex};

/// An error for the client, encoded in RESP.
struct ErrorReply(&'static str);

/// Handles a command to which the proxy replies itself.
pub(super) fn handle(
    client: &mut Client,
    upstreams: &mut Upstreams,
    local: Local,
    args: Arguments<'_>,
) -> Handled {
    if client.session.subscriber().is_some() {
        match local {
            Local::Ping => return subscriptions::ping(client, upstreams, args.words(1).next()),
            // A large message has to be complete before its connection is closed.
            Local::Reset if client.replies.in_flight() > 0 => return Handled::Later,
            _ => {}
        }
    }
    if lacks_primary(client, upstreams) {
        // Libraries take a reply to `HELLO` or `PING` as proof that they have reconnected, and stop backing off.
        match continuity::run_id(client, upstreams, ServerIndex::FIRST) {
            Ok(None) => return Handled::Later,
            Err(failure) if upstreams.pool(client.pool).disconnects_after(failure) => {
                disconnect(client, upstreams);
                return Handled::Done;
            }
            Ok(Some(_)) | Err(_) => {}
        }
    }
    reply(client, upstreams, local, args);
    Handled::Done
}

/// Whether a Sentinel pool has to show that it can reach its primary.
fn lacks_primary(client: &Client, upstreams: &Upstreams) -> bool {
    let pool = upstreams.pools[client.pool].as_ref();
    let Some(pool) =
        pool.filter(|it| it.depends_on_one_primary(upstreams.now) && client.passthrough.is_none())
    else {
        return false;
    };
    let is_ready = |upstream| upstreams.connections[upstream].is_ready();
    client.continuity.failure.is_some() || !pool.connections[ServerIndex::FIRST].all().any(is_ready)
}

/// Replies to a command without contacting a server.
fn reply(client: &mut Client, upstreams: &mut Upstreams, local: Local, args: Arguments<'_>) {
    let arg = |at: usize| args.words(at).next();
    let strict = upstreams.pool(client.pool).strict;
    let mut out = Vec::new();
    match local {
        Local::Ping => match arg(1) {
            None => out.extend_from_slice(b"+PONG\r\n"),
            Some(text) => push_bulk(&mut out, text),
        },
        Local::Echo => push_bulk(&mut out, arg(1).unwrap_or_default()),
        Local::Quit => {
            if !strict {
                client.replies.reply_locally(b"+OK\r\n");
            }
            return client.replies.end(CloseState::AfterReplies);
        }
        Local::Auth => {
            let (user, password) = match arg(2) {
                Some(password) => (arg(1), password),
                None => (None, arg(1).unwrap_or_default()),
            };
            let reply = match authenticate(client, upstreams, user, password) {
                Ok(()) => "+OK\r\n",
                Err(ErrorReply(error)) => error,
            };
            client.replies.reply_locally(reply.as_bytes());
            return passthrough::open(client, upstreams);
        }
        Local::Hello => {
            let words: Vec<&[u8]> = args.words(1).collect();
            let previous_resp = client.session.resp();
            let result = hello(client, upstreams, &words);
            // Requests in the other protocol take another connection. They must not overtake earlier ones.
            if client.session.resp() != previous_resp {
                client.flow.await_replies();
            }
            match result {
                Ok(()) if client.passthrough.is_some() => {
                    return passthrough::open_with_hello(client, upstreams);
                }
                Ok(()) => {
                    let version = upstreams.pool(client.pool).plan.health.version();
                    push_hello(&mut out, client, version);
                }
                Err(ErrorReply(error)) => {
                    client.replies.reply_locally(error.as_bytes());
                    // The error may be in an option after a correct password.
                    return passthrough::open(client, upstreams);
                }
            }
        }
        Local::Client => {
            client_command(client, arg(1).unwrap_or_default(), arg(2), &mut out);
            // Libraries try these two subcommands when they connect, and ignore the error.
            let is_optional = args.is_one_of(1, &[b"capa", b"maint_notifications"]);
            if out.starts_with(b"-") && !is_optional && upstreams.pool(client.pool).has_one_server()
            {
                note_rejection(client, upstreams, "client", Remedy::Passthrough);
            }
            if args.is(1, b"reply") && args.is_one_of(2, &[b"off", b"skip"]) {
                // The client does not expect replies to its next requests, but would get them.
                client.replies.reply_locally(&out);
                return close_after_error(client, upstreams);
            }
        }
        Local::Select => {
            let plan = &upstreams.pool(client.pool).plan;
            let requested = arg(1).and_then(decimal);
            out.extend_from_slice(select(client, plan, requested).as_bytes());
            if let Some(number) = requested
                && client.session.is_in_other_database()
            {
                note_rejection(client, upstreams, "select", Remedy::Database(number));
            }
        }
        Local::Info => push_bulk(&mut out, info(upstreams, client.pool).as_bytes()),
        Local::Time => {
            let micros = upstreams.wall_time().ticks();
            push_header(&mut out, b'*', 2);
            push_bulk(&mut out, (micros / 1_000_000).to_string().as_bytes());
            push_bulk(&mut out, (micros % 1_000_000).to_string().as_bytes());
        }
        Local::Reset => {
            if client.session.resp() == RespVersion::Three {
                client.flow.await_replies();
            }
            unwatch(client, upstreams);
            close_subscriptions(client, upstreams);
            let needs_password = upstreams.pool(client.pool).plan.conf.requires_password();
            client.session = Session::new(!needs_password);
            out.extend_from_slice(b"+RESET\r\n");
        }
        Local::Unwatch => {
            unwatch(client, upstreams);
            out.extend_from_slice(b"+OK\r\n");
        }
    }
    client.replies.reply_locally(&out);
}

/// Handles `SELECT`, and returns the reply.
fn select(client: &mut Client, plan: &PoolPlan, requested: Option<u64>) -> &'static str {
    note_default_database(client, plan);
    // Clients use the only database of a pool as number 0.
    let served = requested.filter(|&it| it == 0 || it == u64::from(plan.conf.redis_db));
    // The next commands are meant for the other database, so they are refused too. To close the connection
    // would not be enough: some libraries connect again and continue in database 0.
    client.session.select(served.is_some());
    let Some(number) = served else {
        return "-ERR DB index is out of range: this pool of the proxy has one database; \
                with one server or Sentinel, set passthrough: true\r\n";
    };
    note_database(plan, number);
    "+OK\r\n"
}

/// Notes the use of database 0 if a client has sent a request to a server without `SELECT`.
pub(crate) fn note_default_database(client: &Client, plan: &PoolPlan) {
    if client.replies.next_seq() > 0 && !client.session.has_selected() {
        note_database(plan, 0);
    }
}

fn note_database(plan: &PoolPlan, number: u64) {
    if let Some(warning) = plan.health.databases.note(number) {
        tracing::warn!(target: "ambassador_proxy::routing::pool", pool = plan.conf.name, "{warning}");
    }
}

/// Checks the password of a client, and the user if one is given.
///
/// # Errors
/// The reply for the client. In a strict pool, the text is nutcracker's.
fn authenticate(
    client: &mut Client,
    upstreams: &mut Upstreams,
    user: Option<&[u8]>,
    password: &[u8],
) -> Result<(), ErrorReply> {
    let conf = &upstreams.pool(client.pool).plan.conf;
    let is_named = |name: &Option<String>| {
        user.is_none_or(|user| user == name.as_deref().unwrap_or("default").as_bytes())
    };
    let is_right = if conf.requires_password() {
        let mut accepted = conf.redis_auth.iter().chain(&conf.client_passwords);
        accepted.any(|expected| expected.matches(password)) && is_named(&conf.redis_user)
    } else if conf.server_password_file.is_some() {
        // The application may still have the password that it needed without the proxy. Any other user would get the
        // permissions of `server_user` instead of its own.
        let is_served = is_named(&conf.server_user) || is_named(&None);
        client.session.set_authenticated(is_served);
        if is_served {
            return Ok(());
        }
        note_rejection(client, upstreams, "an ACL user", Remedy::AclUser);
        return Err(ErrorReply(
            "-WRONGPASS the proxy logs in as the server_user of its pool, and cannot serve another user\r\n",
        ));
    } else if upstreams.pool(client.pool).strict {
        return Err(ErrorReply(
            "-ERR Client sent AUTH, but no password is set\r\n",
        ));
    } else {
        note_rejection(client, upstreams, "auth", Remedy::Password);
        // Some libraries go on without a password if they find the words "no password is set".
        return Err(ErrorReply(
            "-ERR the proxy cannot forward a client's password, and no password is set in its pool; \
             set redis_auth or server_password_file in a configuration file\r\n",
        ));
    };
    client.session.set_authenticated(is_right);
    if is_right {
        Ok(())
    } else if user.is_none() {
        Err(ErrorReply("-ERR invalid password\r\n"))
    } else {
        Err(ErrorReply(
            "-WRONGPASS invalid username-password pair or user is disabled.\r\n",
        ))
    }
}

/// Handles `HELLO [2|3 [AUTH user password] [SETNAME name]]`. `words` are the arguments after `HELLO`.
///
/// # Errors
/// The reply for the client.
fn hello(
    client: &mut Client,
    upstreams: &mut Upstreams,
    words: &[&[u8]],
) -> Result<(), ErrorReply> {
    let resp = match words.first() {
        None => client.session.resp(),
        Some(&b"2") => RespVersion::Two,
        Some(&b"3") if grants_resp3(&upstreams.pool(client.pool).plan) => RespVersion::Three,
        Some(version) if decimal(version).is_some() => {
            return Err(ErrorReply("-NOPROTO unsupported protocol version\r\n"));
        }
        Some(_) => {
            return Err(ErrorReply(
                "-ERR Protocol version is not an integer or out of range\r\n",
            ));
        }
    };
    let mut rest = words.get(1..).unwrap_or_default();
    let mut name = None;
    while !rest.is_empty() {
        rest = match rest {
            [word, user, password, rest @ ..] if word.eq_ignore_ascii_case(b"auth") => {
                authenticate(client, upstreams, Some(user), password)?;
                rest
            }
            [word, given, rest @ ..] if word.eq_ignore_ascii_case(b"setname") => {
                name = Some(given);
                rest
            }
            _ => return Err(ErrorReply("-ERR syntax error in HELLO\r\n")),
        };
    }
    if !client.session.is_authenticated() {
        return Err(ErrorReply(
            "-NOAUTH HELLO must be called with the client already authenticated, otherwise the \
             HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and \
             select the RESP protocol version at the same time\r\n",
        ));
    }
    client.session.set_resp(resp);
    if let Some(name) = name {
        client.session.set_name(name);
    }
    Ok(())
}

/// Whether clients of a pool may use RESP3. Servers before Redis 6 only have RESP2.
fn grants_resp3(plan: &PoolPlan) -> bool {
    plan.conf.passthrough || (plan.conf.resp3 && plan.health.version() >= Version::new(6, 0, 0))
}

/// Appends the reply to `HELLO`: seven pairs of names and values.
fn push_hello(out: &mut Vec<u8>, client: &Client, version: Version) {
    let resp = client.session.resp();
    if resp == RespVersion::Three {
        push_header(out, b'%', 7)
    } else {
        push_header(out, b'*', 14)
    }
    push_pair(out, "server", "redis");
    push_pair(out, "version", &version.to_string());
    push_bulk(out, b"proto");
    push_header(out, b':', if resp == RespVersion::Three { 3 } else { 2 });
    push_bulk(out, b"id");
    push_header(out, b':', u64::from(client.id.generation));
    push_pair(out, "mode", "standalone");
    push_pair(out, "role", "master");
    push_bulk(out, b"modules");
    push_header(out, b'*', 0);
}

fn push_pair(out: &mut Vec<u8>, name: &str, value: &str) {
    push_bulk(out, name.as_bytes());
    push_bulk(out, value.as_bytes());
}

/// Handles `CLIENT` with the subcommands that libraries send when they connect. Servers get none of them.
fn client_command(
    client: &mut Client,
    subcommand: &[u8],
    argument: Option<&[u8]>,
    out: &mut Vec<u8>,
) {
    let subcommand = subcommand.to_ascii_lowercase();
    match (subcommand.as_slice(), argument) {
        (b"setname", Some(name)) => {
            client.session.set_name(name);
            out.extend_from_slice(b"+OK\r\n");
        }
        (b"getname", None) if client.session.name().is_empty() => {
            out.extend_from_slice(if client.session.resp() == RespVersion::Three {
                b"_\r\n"
            } else {
                b"$-1\r\n"
            });
        }
        (b"getname", None) => push_bulk(out, client.session.name()),
        (b"id", None) => push_header(out, b':', u64::from(client.id.generation)),
        (b"info", None) => {
            let id = client.id.generation;
            let resp = if client.session.resp() == RespVersion::Three {
                3
            } else {
                2
            };
            let name = client.session.name().escape_ascii();
            push_bulk(
                out,
                format!("id={id} name={name} db=0 resp={resp}\n").as_bytes(),
            );
        }
        (b"setinfo", Some(_)) | (b"no-evict" | b"no-touch", Some(_)) => {
            out.extend_from_slice(b"+OK\r\n");
        }
        _ => out.extend_from_slice(
            b"-ERR this CLIENT subcommand is not supported by the proxy; \
                  with one server or Sentinel, set passthrough: true\r\n",
        ),
    }
}

/// The reply to `INFO`.
fn info(upstreams: &mut Upstreams, pool: PoolIndex) -> String {
    let pool = upstreams.pool(pool);
    let conf = &pool.plan.conf;
    let live = pool.plan.health.live().iter().filter(|&&live| live).count();
    format!(
        "# Server\r\nredis_version:{}\r\nredis_mode:standalone\r\narch_bits:64\r\n\
         proxy:ambassador-proxy\r\nproxy_version:{}\r\nproxy_pool:{}\r\n\r\n\
         # Clients\r\nconnected_clients:{}\r\n\r\n\
         # Replication\r\nrole:master\r\n\r\n\
         # Proxy\r\nservers:{}\r\nservers_live:{live}\r\n",
        pool.plan.health.version(),
        env!("CARGO_PKG_VERSION"),
        conf.name,
        pool.clients,
        conf.servers.len(),
    )
}
