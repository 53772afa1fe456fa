//! Streams built by hand, for tests: objects are written piece by piece as the specification lays
//! them out.

use super::{HEADER, tag};

/// A stream under construction.
#[derive(Clone, Debug)]
pub struct Sample {
    pub bytes: Vec<u8>,
}

impl Sample {
    /// Begins with the header of a stream.
    pub fn new() -> Self {
        Self {
            bytes: HEADER.to_vec(),
        }
    }

    /// Bytes as they are.
    pub fn raw(mut self, bytes: &[u8]) -> Self {
        self.bytes.extend_from_slice(bytes);
        self
    }

    /// A text with its length of two bytes.
    pub fn utf(self, text: &str) -> Self {
        self.raw(&(text.len() as u16).to_be_bytes())
            .raw(text.as_bytes())
    }

    pub fn string(self, text: &str) -> Self {
        self.raw(&[tag::STRING]).utf(text)
    }

    pub fn null(self) -> Self {
        self.raw(&[tag::NULL])
    }

    /// The handle with this number, from 0.
    pub fn reference(self, number: u32) -> Self {
        self.raw(&[tag::REFERENCE])
            .raw(&(0x7e_0000 + number).to_be_bytes())
    }

    pub fn int(self, value: i32) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn long(self, value: i64) -> Self {
        self.raw(&value.to_be_bytes())
    }

    pub fn block(self, bytes: &[u8]) -> Self {
        self.raw(&[tag::BLOCKDATA, bytes.len() as u8]).raw(bytes)
    }

    pub fn end(self) -> Self {
        self.raw(&[tag::ENDBLOCKDATA])
    }

    /// The tag of an object; its class follows.
    pub fn object(self) -> Self {
        self.raw(&[tag::OBJECT])
    }

    /// The tag of an array; its class and its length follow.
    pub fn array(self) -> Self {
        self.raw(&[tag::ARRAY])
    }

    /// A class descriptor up to the class above, which follows. Fields as `Iname`, or
    /// `Lname:Ljava/lang/String;` for objects.
    pub fn class(self, name: &str, flags: u8, fields: &[&str]) -> Self {
        let mut sample = self.raw(&[tag::CLASSDESC]).utf(name).long(1).raw(&[flags]);
        sample = sample.raw(&(fields.len() as u16).to_be_bytes());
        for field in fields {
            let (code, rest) = field.split_at(1);
            sample = sample.raw(code.as_bytes());
            sample = match rest.split_once(':') {
                Some((name, declared)) => sample.utf(name).string(declared),
                None => sample.utf(rest),
            };
        }
        sample.end()
    }

    /// `java.lang.Integer`, classes and all.
    pub fn integer(self, value: i32) -> Self {
        self.object()
            .class("java.lang.Integer", 2, &["Ivalue"])
            .class("java.lang.Number", 2, &[])
            .null()
            .int(value)
    }
}
