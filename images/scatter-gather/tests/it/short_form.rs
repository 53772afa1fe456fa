//! URLs as arguments, without a configuration file.

use std::fs;
use std::net::SocketAddr;
use std::process::Output;

use serde_json::{Value, json};
use testing::server::{Server, respond};
use testing::{Child, Rng, child, free_address, free_port, http, needs};

use crate::harness::{JSON, PROGRAM, Root, listening};
use crate::peers::start_nginx;

fn check(arguments: &[&str]) -> Output {
    child::command(PROGRAM, &["check"])
        .args(arguments)
        .output()
        .unwrap()
}

/// Starts a root with these arguments, and returns its address.
fn start(arguments: &[&str], urls: &[String]) -> (Child, SocketAddr) {
    let [at, probe, admin] = [free_address(), free_address(), free_address()];
    let mut command = child::command(PROGRAM, arguments);
    command.args(urls).args([
        "--timeout=1m".to_owned(),
        format!("--listen={at}"),
        format!("--probe-addr={probe}"),
        format!("--admin-addr={admin}"),
    ]);
    let child = Child::start(command);
    Root::wait_until_ready(probe);
    (child, at)
}

#[test]
fn each_url_gets_the_method_path_query_and_body() {
    let leaf = Server::streaming(|request, stream| {
        let body = String::from_utf8_lossy(request.body.as_ref());
        let echo = json!([format!("{} {} {body}", request.method, request.path)]);
        respond(stream, 200, JSON, echo.to_string())
    });
    let urls = ["", "/v2/?db=b"].map(|rest| format!("http://{}{rest}", leaf.address));
    for arguments in [&[][..], &["run"]] {
        let (_root, at) = start(arguments, &urls);
        let response = http::call(at, "POST", "/items/a%20b?q=1", &[], "text").unwrap();
        assert_eq!(
            response.json(),
            json!([
                "POST /items/a%20b?q=1 text",
                "POST /v2/items/a%20b?db=b&q=1 text"
            ])
        );
    }
}

#[test]
fn check_prints_a_file_that_it_accepts() {
    let topk = "{topk: {by: /score, n: 10}}";
    let output = check(&[
        "--merge",
        topk,
        "--timeout=2s",
        "http://a",
        "https://b:1/x?y=\"z\"",
    ]);
    let text = String::from_utf8(output.stdout).unwrap();
    let expected = r#"listen: "127.0.0.1:8080"
routes:
- path: /
  leaf:
    shard-urls:
    - "http://a"
    - "https://b:1/x?y=\"z\""
  merge: {topk: {by: /score, n: 10}}
  timeout: 2s
"#;
    assert_eq!(text, expected);

    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let output = check(&["--config", file.path().to_str().unwrap()]);
    assert_eq!(
        output.stdout,
        b"ok, routes: / (shards: 2, replicas in all: 2)\n"
    );
}

#[test]
fn invalid_arguments_are_refused_with_their_remedy() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(
        &file,
        "routes: [{path: /, merge: raw, leaf: {url: 'http://a'}}]",
    )
    .unwrap();
    let config = format!("--config={}", file.path().display());
    for (arguments, expected) in [
        (
            &[&config, "http://a"][..],
            "remove either them or this file",
        ),
        (
            &[&config, "--timeout=5s"],
            "each route has its own `timeout`",
        ),
        (
            &["http://a", "http://b", "http://A:80/"],
            "each URL only once",
        ),
        (&["http://me:hunter2@a"], "without user name and password"),
        (&["http://leaf-{shard}"], "without {shard}"),
        (&["a:8000"], "a URL such as"),
        (
            &["--table-header", "false", "http://a"],
            "--table-header=false",
        ),
        (
            &["--merge=raw", "--table-header", "http://a"],
            "table-header: only",
        ),
        (&["--merge=topk", "http://a"], "--merge: found `topk`"),
        (
            &["--merge=raw\n  policy: best-effort", "http://a"],
            "--merge: ",
        ),
        (&["--timeout=0s", "http://a"], "--timeout: "),
    ] {
        let output = check(arguments);
        let error = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}");
        assert!(
            error.contains(expected) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

fn csv(rows: &[Value]) -> String {
    let line = |row: &Value| format!("{},{}\r\n", row["kind"], row["score"]);
    format!(
        "kind,score\r\n{}",
        rows.iter().map(line).collect::<String>()
    )
}

#[test]
fn nginx_python_and_java_equal_their_undivided_data() {
    let mut rng = Rng::from_environment();
    // Many rows are equal, and so are the first rows of all shards.
    let row = |index| match index % 40 {
        0 => json!({"kind": 0, "score": 0}),
        _ => json!({"kind": rng.below(2), "score": rng.below(30)}),
    };
    let rows: Vec<Value> = (0..120).map(row).collect();

    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    for (dir, rows) in dirs.iter().zip(rows.chunks(40)) {
        fs::write(dir.path().join("rows.json"), json!(rows).to_string()).unwrap();
        fs::write(dir.path().join("rows.csv"), csv(rows)).unwrap();
    }
    let ports = [free_port(), free_port(), free_port()];
    let server = format!(
        "types {{ text/csv csv; }} server {{ listen 127.0.0.1:{}; root DIRECTORY; }}",
        ports[0]
    );
    let _nginx = start_nginx(dirs[0].path(), &server);
    let mut python = needs::command("python3");
    python.args([
        "-m",
        "http.server",
        "-b",
        "127.0.0.1",
        &ports[1].to_string(),
    ]);
    python.current_dir(&dirs[1]);
    let _python = Child::start(python);
    let mut java = needs::command("java");
    fs::write(dirs[2].path().join("Leaf.java"), JAVA).unwrap();
    java.args(["Leaf.java", &ports[2].to_string()])
        .current_dir(&dirs[2]);
    let _java = Child::start(java);
    ports.into_iter().for_each(listening);
    let urls = ports.map(|port| format!("http://127.0.0.1:{port}"));

    let (_root, at) = start(&["--table-header"], &urls);
    assert_eq!(http::get(at, "/rows.json").unwrap().json(), json!(rows));
    assert_eq!(http::get(at, "/rows.csv").unwrap().text(), csv(&rows));

    let (_root, at) = start(&["--merge", "{topk: {by: /score, n: 10}}"], &urls);
    let mut sorted = rows;
    sorted.sort_by_key(|row| std::cmp::Reverse(row["score"].as_u64()));
    assert_eq!(
        http::get(at, "/rows.json").unwrap().json(),
        json!(sorted[..10])
    );
}

/// Serves the files of the working directory with the JDK's own server.
const JAVA: &str = r#"
import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;
import java.nio.file.*;

class Leaf {
    public static void main(String[] arguments) throws Exception {
        HttpServer server = HttpServer.create(new InetSocketAddress("127.0.0.1", Integer.parseInt(arguments[0])), 0);
        server.createContext("/", exchange -> {
            String path = exchange.getRequestURI().getPath();
            exchange.getResponseHeaders().set("Content-Type", path.endsWith(".csv") ? "text/csv" : "application/json");
            exchange.sendResponseHeaders(200, 0);
            Files.copy(Path.of("." + path), exchange.getResponseBody());
            exchange.close();
        });
        server.start();
    }
}
"#;
