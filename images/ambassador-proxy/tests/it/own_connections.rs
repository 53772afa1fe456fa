//! Tests `WATCH`, blocking commands and subscriptions with real servers.

use crate::support::{Client, Proxy, Server, free_port, keys_of, request, wait_until};

/// A proxy with one Redis pool, whose servers have the names `s0`, `s1` and so on.
pub(crate) struct Setting {
    pub(crate) servers: Vec<Server>,
    pub(crate) proxy: Proxy,
    config: String,
    port: u16,
}

impl Setting {
    pub(crate) fn start(server_count: usize, lines: &str) -> Setting {
        let servers: Vec<Server> = (0..server_count).map(|_| Server::redis(&[])).collect();
        let port = free_port();
        let mut config =
            format!("p:\n  listen: 127.0.0.1:{port}\n  redis: true\n{lines}  servers:\n");
        for (number, server) in servers.iter().enumerate() {
            config += &server.entry(&format!("s{number}"));
        }
        Setting {
            proxy: Proxy::start(&config, &[]),
            servers,
            config,
            port,
        }
    }

    pub(crate) fn client(&self) -> Client {
        Client::connect(self.port)
    }

    /// A key that the server with this number owns.
    pub(crate) fn key_on(&self, server: usize) -> String {
        keys_of(&self.config, "p", &format!("s{server}")).remove(0)
    }

    fn wait_for_blocked_clients(&self, count: usize) {
        let mut server = self.servers[0].client();
        let line = format!("blocked_clients:{count}\r");
        wait_until(&line, || server.query(&["INFO", "clients"]).contains(&line));
    }
}

/// Sends a command whose words are separated by spaces, and returns the reply.
pub(crate) fn query(client: &mut Client, line: &str) -> String {
    client.query(&line.split(' ').collect::<Vec<_>>())
}

fn next_reply(client: &mut Client) -> String {
    String::from_utf8(client.resp().unwrap()).unwrap()
}

#[test]
fn watched_transactions_of_many_clients_lose_no_update() {
    let setting = Setting::start(2, "");
    let add_one = |client: &mut Client| {
        assert_eq!(query(client, "WATCH n"), "+OK\r\n");
        let value: u32 = query(client, "GET n")
            .lines()
            .nth(1)
            .unwrap()
            .parse()
            .unwrap();
        query(client, "MULTI");
        query(client, &format!("SET n {}", value + 1));
        query(client, "EXEC") != "*-1\r\n"
    };

    query(&mut setting.client(), "SET n 0");
    std::thread::scope(|scope| {
        for mut client in [0; 4].map(|_| setting.client()) {
            scope.spawn(move || {
                for _ in 0..25 {
                    wait_until("a transaction succeeds", || add_one(&mut client));
                }
            });
        }
    });
    assert_eq!(query(&mut setting.client(), "GET n"), "$3\r\n100\r\n");
}

#[test]
fn a_transaction_does_not_run_after_the_server_has_closed_the_connection_of_its_watch() {
    let setting = Setting::start(1, "");
    let mut client = setting.client();
    let mut server = setting.servers[0].client();
    assert_eq!(query(&mut client, "WATCH k"), "+OK\r\n");
    query(&mut server, "CLIENT KILL TYPE normal");

    client.send(b"MULTI\r\nSET k unchecked\r\nEXEC\r\n");
    assert!(b"+OK\r\n+QUEUED\r\n".starts_with(&client.rest()));
    assert!(client.is_closed());
    assert_eq!(query(&mut server, "DBSIZE"), ":0\r\n");
}

#[test]
fn blocked_clients_delay_no_other_client_and_end_with_their_connections() {
    let setting = Setting::start(1, "  own_connections: 2\n");
    let mut leaving = setting.client();
    leaving.send(&request(&["BLPOP", "q", "0"]));
    setting.wait_for_blocked_clients(1);
    let mut staying = setting.client();
    staying.send(&[request(&["BLPOP", "q", "0"]), request(&["LLEN", "q"])].concat());
    setting.wait_for_blocked_clients(2);

    // The limit holds for all workers together.
    for _ in 0..8 {
        let reply = query(&mut setting.client(), "BLPOP q 0");
        assert!(reply.contains("own_connections"), "{reply}");
    }

    drop(leaving);
    setting.wait_for_blocked_clients(1);
    assert_eq!(query(&mut setting.client(), "RPUSH q a b"), ":2\r\n");
    assert_eq!(next_reply(&mut staying), "*2\r\n$1\r\nq\r\n$1\r\na\r\n");
    assert_eq!(next_reply(&mut staying), ":1\r\n");
}

/// Each step is a command of the subscriber with the number of its replies, or `>` and a command of another client with
/// the number of messages that the subscriber gets. `A` and `B` are channels on different servers.
const CONVERSATION: [(&str, usize); 22] = [
    ("UNSUBSCRIBE", 1),
    ("SUBSCRIBE A B A", 3),
    ("PSUBSCRIBE key*", 1),
    ("SSUBSCRIBE B", 1),
    ("> PUBLISH A one", 2),
    ("> PUBLISH B two", 2),
    ("> SPUBLISH B three", 1),
    ("> PUBSUB NUMSUB B", 0),
    ("> PUBSUB NUMPAT", 0),
    ("> PUBSUB SHARDCHANNELS", 0),
    ("PING", 1),
    ("PING check", 1),
    ("GET A", 1),
    ("UNSUBSCRIBE A other", 2),
    ("> PUBLISH A four", 1),
    ("PUNSUBSCRIBE", 1),
    ("UNSUBSCRIBE", 1),
    ("SUNSUBSCRIBE", 1),
    ("PING", 1),
    ("SUBSCRIBE A", 1),
    ("RESET", 1),
    ("QUIT", 1),
];

#[test]
fn a_subscriber_of_several_servers_gets_the_bytes_that_one_redis_sends() {
    let setting = Setting::start(2, "");
    let single = Server::redis(&[]);
    let channel_a = setting.key_on(0);
    let channel_b = setting.key_on(1);
    let play = |mut subscriber: Client, mut other: Client, protocol: &str| {
        subscriber.query(&["HELLO", protocol]);
        let mut replies = Vec::new();
        for (line, count) in CONVERSATION {
            let words = line.split(' ').map(|word| match word {
                "A" => &channel_a,
                "B" => &channel_b,
                _ => word,
            });
            match words.collect::<Vec<_>>().as_slice() {
                [">", words @ ..] => replies.push(other.query(words)),
                words => subscriber.send(&request(words)),
            }
            replies.extend((0..count).map(|_| next_reply(&mut subscriber)));
        }
        assert_eq!(subscriber.rest(), b"");
        replies
    };

    for protocol in ["2", "3"] {
        let expected = play(single.client(), single.client(), protocol);
        assert_eq!(play(setting.client(), setting.client(), protocol), expected);
        for server in setting.servers.iter().chain([&single]) {
            let has_ended = || query(&mut server.client(), "PUBSUB CHANNELS") == "*0\r\n";
            wait_until("the subscriptions end", has_ended);
        }
    }
}

#[test]
fn keyspace_notifications_come_from_all_servers() {
    let setting = Setting::start(2, "");
    let mut subscriber = setting.client();
    query(&mut subscriber, "SUBSCRIBE __keyevent@0__:set");
    for (number, server) in setting.servers.iter().enumerate() {
        query(&mut server.client(), "CONFIG SET notify-keyspace-events EA");
        let key = setting.key_on(number);
        setting.client().query(&["SET", &key, "v"]);
        assert!(next_reply(&mut subscriber).contains(&key));
    }
}

#[test]
fn wait_counts_a_replica_only_when_it_has_the_writes_of_the_client() {
    let setting = Setting::start(1, "");
    let primary = &setting.servers[0];
    query(
        &mut primary.client(),
        "CONFIG SET repl-diskless-sync-delay 0",
    );
    let replica = Server::redis(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let mut client = setting.client();
    query(&mut client, "SET k 1");
    assert_eq!(query(&mut client, "WAIT 1 0"), ":1\r\n");

    replica.freeze();
    query(&mut client, "SET k 2");
    let reply = query(&mut client, "WAIT 1 50");
    replica.thaw();
    assert_eq!(reply, ":0\r\n");
}

/// The test needs fewer than 1,024 open files, so it measures 400 clients.
#[test]
fn a_blocked_or_subscribed_client_needs_less_than_30_kb() {
    let setting = Setting::start(1, "");
    query(&mut setting.client(), "GET k");
    let previous_bytes = setting.proxy.memory_bytes("VmRSS");

    let mut clients: Vec<Client> = (0..400).map(|_| setting.client()).collect();
    for pair in clients.chunks_mut(2) {
        query(&mut pair[0], "SUBSCRIBE c");
        pair[1].send(&request(&["BLPOP", "q", "0"]));
    }
    setting.wait_for_blocked_clients(200);

    let added_bytes = setting
        .proxy
        .memory_bytes("VmRSS")
        .saturating_sub(previous_bytes);
    assert!(added_bytes < 400 * 30_000, "{added_bytes} bytes");
}
