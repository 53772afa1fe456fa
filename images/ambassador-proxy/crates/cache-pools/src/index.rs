//! The indices of pools and servers, and a vector that takes only one kind of index.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Deref, DerefMut, Index, IndexMut};

/// An index into a table. The index of a removed entry can be reused.
pub trait TableIndex: Copy {
    /// The index for a number that [`TableIndex::position`] has returned.
    fn new(position: usize) -> Self;

    /// The index as a zero-based number.
    fn position(self) -> usize;
}

macro_rules! vector_index {
    ($(#[$attribute:meta])* $name:ident) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
        #[repr(transparent)]
        pub struct $name(usize);

        impl $name {
            /// The index of the first entry.
            pub const FIRST: Self = Self(0);
        }

        impl TableIndex for $name {
            #[inline]
            fn new(position: usize) -> Self {
                Self(position)
            }

            #[inline]
            fn position(self) -> usize {
                self.0
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

vector_index! {
    /// The index of a pool in a worker's core. A pool that survives a reload keeps its index.
    PoolIndex
}

vector_index! {
    /// The index of a server in the configuration of its pool. A reload can change it.
    ServerIndex
}

/// One value for each server of a pool, in the order of the configuration.
pub type PerServer<T> = IndexVec<ServerIndex, T>;

/// A [`Vec`] whose indices have the type `I`.
#[derive(Clone, PartialEq, Eq)]
#[repr(transparent)]
pub struct IndexVec<I, T>(Vec<T>, PhantomData<I>);

// === impl IndexVec ===

impl<I: TableIndex, T> IndexVec<I, T> {
    /// An empty vector with room for `capacity` entries.
    pub fn with_capacity(capacity: usize) -> Self {
        Vec::with_capacity(capacity).into()
    }

    /// Appends an entry, and returns its index.
    pub fn push(&mut self, value: T) -> I {
        let index = I::new(self.0.len());
        self.0.push(value);
        index
    }

    /// Removes an entry. The indices of all later entries decrease by one.
    pub fn remove(&mut self, index: I) -> T {
        self.0.remove(index.position())
    }

    /// The indices of all entries. The iterator does not borrow the vector.
    #[inline]
    pub fn indices(&self) -> impl Iterator<Item = I> + use<I, T> {
        (0..self.0.len()).map(I::new)
    }

    /// Each entry with its index.
    #[inline]
    pub fn iter_enumerated(&self) -> impl Iterator<Item = (I, &T)> {
        self.indices().zip(&self.0)
    }

    /// The index of the first entry for which `predicate` is true.
    #[inline]
    pub fn position(&self, predicate: impl FnMut(&T) -> bool) -> Option<I> {
        self.0.iter().position(predicate).map(I::new)
    }

    /// All entries as a slice, which can be indexed by ranges.
    #[inline]
    pub fn as_slice(&self) -> &[T] {
        &self.0
    }
}

impl<I: TableIndex, T> Index<I> for IndexVec<I, T> {
    type Output = T;

    #[inline]
    #[track_caller]
    fn index(&self, index: I) -> &T {
        &self.0[index.position()]
    }
}

impl<I: TableIndex, T> IndexMut<I> for IndexVec<I, T> {
    #[inline]
    #[track_caller]
    fn index_mut(&mut self, index: I) -> &mut T {
        &mut self.0[index.position()]
    }
}

impl<I, T> Deref for IndexVec<I, T> {
    type Target = [T];

    #[inline]
    fn deref(&self) -> &[T] {
        &self.0
    }
}

impl<I, T> DerefMut for IndexVec<I, T> {
    #[inline]
    fn deref_mut(&mut self) -> &mut [T] {
        &mut self.0
    }
}

impl<I, T> Default for IndexVec<I, T> {
    fn default() -> Self {
        Vec::new().into()
    }
}

impl<I, T> From<Vec<T>> for IndexVec<I, T> {
    fn from(values: Vec<T>) -> Self {
        Self(values, PhantomData)
    }
}

impl<I, T> FromIterator<T> for IndexVec<I, T> {
    fn from_iter<V: IntoIterator<Item = T>>(values: V) -> Self {
        Vec::from_iter(values).into()
    }
}

impl<I, T> IntoIterator for IndexVec<I, T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl<'a, I, T> IntoIterator for &'a IndexVec<I, T> {
    type Item = &'a T;
    type IntoIter = std::slice::Iter<'a, T>;

    #[inline]
    fn into_iter(self) -> Self::IntoIter {
        self.0.iter()
    }
}

impl<I, T: fmt::Debug> fmt::Debug for IndexVec<I, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
