use super::*;

const SOUND: &str = "\
a 10.0.0.1:7000@17000,a.test myself,master - 0 0 1 connected 0-8191 [5->-c]
b 10.0.0.2:7000@17000,b.test master - 0 0 2 connected 8192-16383
c 10.0.0.3:7000@17000,c.test master - 0 0 0 connected [5-<-a]
d 10.0.0.4:7000@17000,d.test slave a 0 0 1 connected
e 10.0.0.5:7000@17000,e.test master,fail - 0 0 0 disconnected
f :0@0 master,noaddr - 0 0 0 disconnected
";

fn text(text: &str) -> Reply {
    Reply::Text(text.to_owned())
}

/// The view of a node at `queried.test`. `hosts` are those of the two primaries in `CLUSTER SLOTS`.
fn view(state: &str, epoch: u64, nodes: &str, hosts: [Reply; 2]) -> View {
    let [first, second] = hosts;
    let range = |from, to, host, port| {
        Reply::List(vec![
            text(from),
            text(to),
            Reply::List(vec![host, text(port)]),
        ])
    };
    let slots = vec![
        range("8192", "16383", second, "7001"),
        range("0", "8191", first, "7002"),
    ];
    let info = text(&format!(
        "cluster_state:{state}\r\ncluster_current_epoch:{epoch}\r\n"
    ));
    View::read(&queried(), &info, nodes, &Reply::List(slots)).unwrap()
}

fn queried() -> Address {
    Address::Tcp {
        host: "queried.test".to_owned(),
        port: 1,
    }
}

fn ips() -> [Reply; 2] {
    [text("10.0.0.1"), text("10.0.0.2")]
}

#[test]
fn primaries_without_slots_are_written_as_those_with_slots() {
    for (hosts, expected) in [
        (ips(), ["10.0.0.1:7002", "10.0.0.2:7001", "10.0.0.3:7000"]),
        (
            [text("a.test"), text("b.test")],
            ["a.test:7002", "b.test:7001", "c.test:7000"],
        ),
        (
            [Reply::Nil, Reply::Nil],
            [
                "queried.test:7002",
                "queried.test:7001",
                "queried.test:7000",
            ],
        ),
    ] {
        let Topology {
            primaries, slots, ..
        } = view("ok", 2, SOUND, hosts).topology;
        let primaries: Vec<String> = primaries.iter().map(ToString::to_string).collect();
        assert_eq!(primaries.len(), 3);
        assert_eq!(slots[0].slots, 0..=8191);
        assert_eq!(primaries[slots[0].server.position()], expected[0]);
        assert_eq!(primaries[slots[1].server.position()], expected[1]);
        assert!(primaries.contains(&expected[2].to_owned()), "{primaries:?}");
    }
}

#[test]
fn nodes_that_are_cut_off_behind_or_reset_are_not_believed_at_once() {
    let sound = view("ok", 2, SOUND, ips());
    let known = Some(&sound.topology);
    assert!(sound.is_sound(known));

    let suspicious = SOUND.replace("b.test master", "b.test master,fail?");
    let cut_off = view("fail", 2, &suspicious, ips());
    let waiting = view("ok", 2, &suspicious, ips());
    let behind = view("ok", 1, SOUND, ips());
    assert!(!cut_off.is_sound(known) && !waiting.is_sound(known) && !behind.is_sound(known));
    assert!(waiting.rank() > cut_off.rank());
    assert!(behind.is_older_than(&sound.topology));

    let reset = View::read(&queried(), &Reply::Nil, "", &Reply::List(Vec::new()));
    assert!(reset.unwrap_err().to_string().contains("knows no slots"));

    let stranger = view(
        "ok",
        1,
        "z 10.0.0.1:7000@17000 myself,master - 0 0 1 connected 0-16383",
        ips(),
    );
    assert!(stranger.is_of_another_cluster(known));
    assert!(!stranger.is_older_than(&sound.topology));
}
