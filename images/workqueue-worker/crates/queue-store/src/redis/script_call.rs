//! Calls a script with borrowed arguments. The crate `redis` makes three copies of each argument, which is too much
//! memory for the transaction of a large join.

use std::borrow::Cow;

use redis::{ConnectionLike, ErrorKind, FromRedisValue, RedisResult, Script, ServerErrorKind};

/// Room for the length before a word of a command, and for the line breaks around the word.
const FRAME_BYTES: usize = 16;

/// A script with its keys and its arguments.
pub(super) struct ScriptCall<'a> {
    script: &'a Script,
    keys: Vec<String>,
    arguments: Vec<Cow<'a, [u8]>>,
}

impl<'a> ScriptCall<'a> {
    pub(super) fn new(script: &'a Script) -> Self {
        Self {
            script,
            keys: Vec::new(),
            arguments: Vec::new(),
        }
    }

    pub(super) fn key(&mut self, key: String) {
        self.keys.push(key);
    }

    pub(super) fn argument(&mut self, bytes: impl Into<Cow<'a, [u8]>>) {
        self.arguments.push(bytes.into());
    }

    /// Adds a number as an argument.
    pub(super) fn number(&mut self, number: u64) {
        self.argument(number.to_string().into_bytes());
    }

    /// Runs the script. A server that does not know it gets its text first.
    pub(super) fn invoke<T: FromRedisValue>(
        &self,
        connection: &mut dyn ConnectionLike,
    ) -> RedisResult<T> {
        let command = self.packed();
        let response = match connection.req_packed_command(&command)?.extract_error() {
            Err(error) if error.kind() == ErrorKind::Server(ServerErrorKind::NoScript) => {
                self.script.load(connection)?;
                connection.req_packed_command(&command)?.extract_error()
            }
            response => response,
        };
        Ok(redis::from_redis_value(response?)?)
    }

    /// The command in the protocol of Redis: an array of bulk strings.
    fn packed(&self) -> Vec<u8> {
        let key_count = self.keys.len().to_string();
        let start = ["EVALSHA", self.script.get_hash(), &key_count];
        let mut words = Vec::from(start.map(str::as_bytes));
        words.extend(self.keys.iter().map(String::as_bytes));
        words.extend(self.arguments.iter().map(Cow::as_ref));

        let mut command = format!("*{}\r\n", words.len()).into_bytes();
        command.reserve(words.iter().map(|word| word.len() + FRAME_BYTES).sum());
        for word in words {
            command.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
            command.extend_from_slice(word);
            command.extend_from_slice(b"\r\n");
        }
        command
    }
}
