//! Class descriptors.

use std::io::Read;

use super::super::graph::{Class, Field, Handle, NONE, Span};
use super::super::{JavaError, Problem, tag};
use super::Reader;

/// `writeObject` of the class added data of its own.
pub(super) const WRITE_METHOD: u8 = 0x01;
/// Fields by their types.
pub(super) const SERIALIZABLE: u8 = 0x02;
/// The class writes all of itself.
pub(super) const EXTERNALIZABLE: u8 = 0x04;
/// Data of an `Externalizable` is written in blocks, so that its end can be found.
pub(super) const BLOCK_DATA: u8 = 0x08;

/// Maximum number of superclasses of a class. Within one descriptor nesting bounds them, but a reference may put a
/// class below any other; each object costs their square.
const ABOVE_MAX: u32 = 48;

/// Maximum number of interfaces of a proxy, as in a class file.
const INTERFACES_MAX: i32 = 65_535;

impl<R: Read> Reader<'_, R> {
    /// A descriptor or a reference to one; [`NONE`] for null.
    pub(super) fn class(&mut self) -> Result<u32, JavaError> {
        match self.input.u8()? {
            tag::NULL => Ok(NONE),
            tag::REFERENCE => {
                let handle = self.input.i32()?;
                match self.handle(handle) {
                    Some(Handle::Class(class)) if self.graph.classes[class as usize].complete => {
                        Ok(class)
                    }
                    _ => self.fail(Problem::Reference(handle as u32, "a class")),
                }
            }
            tag::CLASSDESC => self.plain_class(),
            tag::PROXYCLASSDESC => self.proxy_class(),
            found => self.input.unexpected(found, "a class"),
        }
    }

    /// A class that must not be null.
    pub(super) fn non_null_class(&mut self) -> Result<u32, JavaError> {
        match self.class()? {
            NONE => self.fail(Problem::Structure("an object has no class")),
            class => Ok(class),
        }
    }

    pub(super) fn plain_class(&mut self) -> Result<u32, JavaError> {
        self.nest()?;
        let name = self.short_text()?;
        self.input.i64()?;
        let index = self.new_class(name)?;
        let flags = self.input.u8()?;
        let count = self.input.u16()?;
        if flags & (SERIALIZABLE | EXTERNALIZABLE) == SERIALIZABLE | EXTERNALIZABLE {
            return self.fail(Problem::Structure(
                "a class is marked as serializable and externalizable at once",
            ));
        }
        self.take_elements(usize::from(count))?;
        let fields = self.graph.fields.len() as u32;
        for _ in 0..count {
            let code = self.input.u8()?;
            let name = self.short_text()?;
            match code {
                b'B' | b'C' | b'D' | b'F' | b'I' | b'J' | b'S' | b'Z' => {}
                b'L' | b'[' => {
                    self.string()?;
                }
                found => {
                    return self.input.unexpected(found, "the type of a field");
                }
            }
            self.graph.fields.push(Field { code, name });
        }
        let class = &mut self.graph.classes[index as usize];
        (class.flags, class.fields, class.field_count) = (flags, fields, u32::from(count));
        self.finish_class(index)
    }

    pub(super) fn proxy_class(&mut self) -> Result<u32, JavaError> {
        self.nest()?;
        let from = self.graph.text.len() as u32;
        self.graph.text.push_str("$Proxy");
        let to = self.graph.text.len() as u32;
        let index = self.new_class(Span { from, to })?;
        self.graph.classes[index as usize].flags = SERIALIZABLE;
        let count = self.input.i32()?;
        if !(0..=INTERFACES_MAX).contains(&count) {
            return self.fail(Problem::Limit("interfaces"));
        }
        for _ in 0..count {
            self.short_text()?;
        }
        self.finish_class(index)
    }

    /// Reads the annotation of a class, and then its superclass.
    fn finish_class(&mut self, index: u32) -> Result<u32, JavaError> {
        self.annotation()?;
        let parent = self.class()?;
        let above = self.graph.classes.get(parent as usize).copied();
        let class = &mut self.graph.classes[index as usize];
        class.parent = parent;
        class.complete = true;
        if let Some(above) = above {
            class.inherited = above.inherited + above.field_count;
            class.level = above.level + 1;
            if class.level > ABOVE_MAX {
                return self.fail(Problem::Limit("superclasses"));
            }
        }
        self.nested -= 1;
        Ok(index)
    }

    fn new_class(&mut self, name: Span) -> Result<u32, JavaError> {
        let index = self.graph.classes.len() as u32;
        self.take_object()?;
        self.graph.handles.push(Handle::Class(index));
        self.graph.classes.push(Class {
            name,
            parent: NONE,
            ..Class::default()
        });
        Ok(index)
    }
}
