//! Writes a profile in the format of `go tool pprof`: a protocol buffer that is compressed with gzip.

use std::collections::HashMap;
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

use flate2::Compression;
use flate2::write::GzEncoder;
use prost::Message;

use crate::Profile;

/// The whole profile. In all messages, a text is given as its index in `strings`.
#[derive(Message)]
struct Document {
    #[prost(message, repeated, tag = "1")]
    sample_types: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    samples: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    mappings: Vec<Mapping>,
    #[prost(message, repeated, tag = "4")]
    locations: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    functions: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    strings: Vec<String>,
    #[prost(uint64, tag = "9")]
    start_ns: u64,
    #[prost(uint64, tag = "10")]
    duration_ns: u64,
    #[prost(message, optional, tag = "11")]
    period_type: Option<ValueType>,
    #[prost(uint64, tag = "12")]
    period: u64,
}

#[derive(Clone, Message)]
struct ValueType {
    #[prost(uint64, tag = "1")]
    name: u64,
    #[prost(uint64, tag = "2")]
    unit: u64,
}

#[derive(Message)]
struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    locations: Vec<u64>,
    #[prost(uint64, repeated, tag = "2")]
    values: Vec<u64>,
    #[prost(message, repeated, tag = "3")]
    labels: Vec<Label>,
}

#[derive(Message)]
struct Label {
    #[prost(uint64, tag = "1")]
    key: u64,
    #[prost(uint64, tag = "2")]
    value: u64,
}

#[derive(Message)]
struct Mapping {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "5")]
    file_name: u64,
    /// Keeps `pprof` from searching the binary for names.
    #[prost(bool, tag = "7")]
    has_functions: bool,
}

#[derive(Message)]
struct Location {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    mapping: u64,
    #[prost(message, repeated, tag = "4")]
    lines: Vec<Line>,
}

#[derive(Message)]
struct Line {
    #[prost(uint64, tag = "1")]
    function: u64,
}

#[derive(Message)]
struct Function {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    name: u64,
}

/// A document that is being written.
#[derive(Default)]
struct Writer<'p> {
    document: Document,
    string_indexes: HashMap<&'p str, u64>,
    /// Each function has one location, and both have the same id.
    function_ids: HashMap<&'p str, u64>,
}

/// Id of the only mapping.
const MAPPING: u64 = 1;

impl Profile {
    /// The profile as a file for `go tool pprof` and other viewers. Samples have the label `thread`.
    #[must_use]
    pub fn to_pprof(&self, program: &str) -> Vec<u8> {
        let mut writer = Writer::default();
        // The format requires that the first text is empty.
        writer.string("");
        let count = writer.value_type("samples", "count");
        let cpu = writer.value_type("cpu", "nanoseconds");
        let mapping = Mapping {
            id: MAPPING,
            file_name: writer.string(program),
            has_functions: true,
        };

        for stack in &self.stacks {
            let label = Label {
                key: writer.string("thread"),
                value: writer.string(&stack.thread),
            };
            let sample = Sample {
                locations: stack.frames.iter().map(|it| writer.function(it)).collect(),
                values: vec![stack.samples, stack.cpu_ns],
                labels: vec![label],
            };
            writer.document.samples.push(sample);
        }

        let document = Document {
            sample_types: vec![count, cpu.clone()],
            mappings: vec![mapping],
            start_ns: nanoseconds(self.started.duration_since(UNIX_EPOCH).unwrap_or_default()),
            duration_ns: nanoseconds(self.duration),
            period_type: Some(cpu),
            period: nanoseconds(self.period),
            ..writer.document
        };
        let mut file = GzEncoder::new(Vec::new(), Compression::fast());
        // Writing to memory cannot fail.
        let _ = file.write_all(&document.encode_to_vec());
        file.finish().unwrap_or_default()
    }
}

impl<'p> Writer<'p> {
    fn string(&mut self, text: &'p str) -> u64 {
        let strings = &mut self.document.strings;
        *self.string_indexes.entry(text).or_insert_with(|| {
            strings.push(text.to_owned());
            strings.len() as u64 - 1
        })
    }

    fn value_type(&mut self, name: &'p str, unit: &'p str) -> ValueType {
        ValueType {
            name: self.string(name),
            unit: self.string(unit),
        }
    }

    fn function(&mut self, name: &'p str) -> u64 {
        if let Some(id) = self.function_ids.get(name) {
            return *id;
        }
        let id = self.function_ids.len() as u64 + 1;
        self.function_ids.insert(name, id);
        let name = self.string(name);
        self.document.functions.push(Function { id, name });
        self.document.locations.push(Location {
            id,
            mapping: MAPPING,
            lines: vec![Line { function: id }],
        });
        id
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
