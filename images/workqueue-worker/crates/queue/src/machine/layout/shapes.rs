//! Remembers the shapes that the pipeline has had.

use anyhow::Result;

use crate::id::StageName;
use crate::item::ShapeId;
use crate::machine::store::{key, read, write};
use crate::pipeline::Pipeline;
use crate::pipeline::shape::{Shape, StageShape};
use crate::records::Records;

/// All shapes of the pipeline so far.
pub(crate) struct Shapes {
    all: Vec<Shape>,
    current: ShapeId,
    is_stored: bool,
}

// === impl Shapes ===

impl Shapes {
    /// Reads the stored shapes, and adds that of `pipeline`. `previous` is the shape that was last in use.
    pub(crate) fn read(
        records: &dyn Records,
        pipeline: &Pipeline,
        previous: Option<ShapeId>,
    ) -> Result<Self> {
        let mut all: Vec<Shape> = read(records, key::SHAPES)?.unwrap_or_default();
        let shape = pipeline.shape();
        if previous.is_none()
            && let Some(first) = all.first_mut()
        {
            // A release without shapes has served the queue meanwhile. Its items must not count as outdated.
            first.clone_from(&shape);
        }
        let position = all.iter().position(|it| *it == shape).unwrap_or(all.len());
        let is_stored = previous.is_some() && position < all.len();
        if position == all.len() {
            all.push(shape);
        }
        let current = ShapeId(u32::try_from(position)?);
        Ok(Self {
            all,
            current,
            is_stored,
        })
    }

    /// Writes the shapes, unless they are stored already.
    pub(crate) fn save(&mut self, records: &mut dyn Records) -> Result<()> {
        if !self.is_stored {
            write(records, key::SHAPES, &self.all)?;
            self.is_stored = true;
        }
        Ok(())
    }

    pub(crate) fn current(&self) -> ShapeId {
        self.current
    }

    /// Whether the pipeline has ever had another shape.
    pub(crate) fn has_changed(&self) -> bool {
        self.all.len() > 1
    }

    pub(crate) fn get(&self, shape: ShapeId) -> Option<&Shape> {
        self.all.get(shape.0 as usize)
    }

    pub(crate) fn stage(&self, shape: ShapeId, name: &StageName) -> Option<&StageShape> {
        self.get(shape)?.get(name)
    }

    /// A stage in the newest shape that has it.
    pub(crate) fn last_of(&self, name: &StageName) -> Option<&StageShape> {
        self.all.iter().rev().find_map(|shape| shape.get(name))
    }

    /// Whether a stage is both in `shape` and in the current one, with the same property.
    pub(crate) fn keeps<'a, T: PartialEq>(
        &'a self,
        shape: ShapeId,
        name: &StageName,
        property: impl Fn(&'a StageShape) -> T,
    ) -> bool {
        self.stage(shape, name)
            .zip(self.stage(self.current, name))
            .is_some_and(|(before, now)| property(before) == property(now))
    }
}
