//! A server that reads command lines as memcached since version 1.6.40, for machines with an older version.
//!
//! The rules are those of `process_request` and `mcmc_tokto32` in memcached 1.6.45. Important are the lines that
//! memcached refuses, because it then reads their values as commands, and the lines to which it does not reply.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

/// A running server. Its threads end with the test process.
pub(crate) struct LaterMemcached {
    pub(crate) port: u16,
}

const BAD_FORMAT: &str = "CLIENT_ERROR bad command line format\r\n";

impl LaterMemcached {
    pub(crate) fn start() -> Self {
        LaterMemcached::start_as("1.6.45")
    }

    /// Starts a server that replies with this version to `version`.
    pub(crate) fn start_as(version: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        thread::spawn(move || {
            for stream in listener.incoming() {
                let stream = stream.unwrap();
                thread::spawn(move || serve(&stream, version));
            }
        });
        LaterMemcached { port }
    }
}

/// Serves one connection. Each connection has its own values.
fn serve(stream: &TcpStream, version: &str) {
    let mut input = BufReader::new(stream);
    let mut output = stream;
    let mut values = HashMap::new();
    let mut line = Vec::new();
    while input
        .read_until(b'\n', &mut line)
        .is_ok_and(|length| length > 0)
    {
        let text = line.trim_suffix(b"\n");
        let text = text.trim_suffix(b"\r");
        let reply = match text {
            b"version" => format!("VERSION {version}\r\n").into_bytes(),
            _ => execute(text, &mut input, &mut values),
        };
        if output.write_all(&reply).is_err() {
            return;
        }
        line.clear();
    }
}

fn execute(line: &[u8], input: &mut impl Read, values: &mut HashMap<Vec<u8>, Vec<u8>>) -> Vec<u8> {
    // The command ends at the first space, also if that is the first byte.
    let command = line.split(|&byte| byte == b' ').next().unwrap();
    let words: Vec<&[u8]> = line
        .split(|&byte| byte == b' ')
        .filter(|word| !word.is_empty())
        .collect();
    let key = words.get(1).copied().unwrap_or_default();
    let is_silent = words.last() == Some(&&b"noreply"[..]);
    let reply: Vec<u8> = match command {
        b"set" | b"add" | b"replace" | b"append" | b"prepend" | b"cas" => {
            match words.get(4).and_then(|word| length(word)) {
                Some(length) => {
                    values.insert(key.to_vec(), value(input, length));
                    b"STORED\r\n".to_vec()
                }
                // The value has not been read: it is the next line.
                None => BAD_FORMAT.into(),
            }
        }
        b"ms" => {
            let flags = words.get(3..).unwrap_or_default();
            let is_flag = |flag: &&[u8]| matches!(flag[0], b'0'..=b'9' | b'A'..=b'z');
            let length = words.get(2).and_then(|word| length(word));
            match length.filter(|_| flags.iter().all(is_flag)) {
                Some(length) => {
                    values.insert(key.to_vec(), value(input, length));
                    let is_quiet = flags.iter().any(|flag| flag[0] == b'q');
                    return if is_quiet {
                        Vec::new()
                    } else {
                        b"HD\r\n".to_vec()
                    };
                }
                None => return BAD_FORMAT.into(),
            }
        }
        b"get" => {
            let found = words[1..].iter().filter_map(|&key| {
                let value = values.get(key)?;
                let head = format!("VALUE {} 0 {}\r\n", key.escape_ascii(), value.len());
                Some([head.as_bytes(), value, b"\r\n"].concat())
            });
            return [found.collect::<Vec<_>>().concat(), b"END\r\n".to_vec()].concat();
        }
        b"delete" if values.remove(key).is_some() => b"DELETED\r\n".to_vec(),
        b"delete" | b"incr" | b"touch" => b"NOT_FOUND\r\n".to_vec(),
        b"mn" => return b"MN\r\n".to_vec(),
        _ => b"ERROR\r\n".to_vec(),
    };
    if is_silent { Vec::new() } else { reply }
}

/// A length: digits alone, or after a minus sign; no more than 11 characters.
fn length(word: &[u8]) -> Option<usize> {
    if word.len() > 11 || word.starts_with(b"+") {
        return None;
    }
    std::str::from_utf8(word)
        .ok()?
        .parse::<i32>()
        .ok()?
        .try_into()
        .ok()
}

/// Reads a value with its end.
fn value(input: &mut impl Read, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length + 2];
    input.read_exact(&mut bytes).unwrap();
    bytes.truncate(length);
    bytes
}
