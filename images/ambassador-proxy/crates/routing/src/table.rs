//! The indices of clients and of connections to servers, and a table that takes only one kind of them.

use std::fmt;
use std::marker::PhantomData;
use std::ops::{Index, IndexMut};

pub use cache_pools::index::{PerServer, PoolIndex, ServerIndex, TableIndex};
use slab::Slab;

macro_rules! table_index {
    ($(#[$attribute:meta])* $name:ident) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(u32);

        impl TableIndex for $name {
            #[inline]
            fn new(position: usize) -> Self {
                Self(position as u32)
            }

            #[inline]
            fn position(self) -> usize {
                self.0 as usize
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

table_index! {
    /// The place of a client in its core.
    ClientIndex
}

table_index! {
    /// The place of a connection to a server in its core.
    UpstreamIndex
}

/// A [`Slab`] whose keys have the type `I`.
#[derive(Debug)]
pub(crate) struct Table<I, T>(Slab<T>, PhantomData<I>);

// === impl Table ===

impl<I: TableIndex, T> Table<I, T> {
    pub(crate) fn new() -> Self {
        Self(Slab::new(), PhantomData)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    #[cfg(any(test, feature = "simulation"))]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The index that the next [`Table::insert`] returns.
    pub(crate) fn next_index(&self) -> I {
        I::new(self.0.vacant_key())
    }

    pub(crate) fn insert(&mut self, value: T) -> I {
        I::new(self.0.insert(value))
    }

    pub(crate) fn remove(&mut self, index: I) -> T {
        self.0.remove(index.position())
    }

    #[inline]
    pub(crate) fn contains(&self, index: I) -> bool {
        self.0.contains(index.position())
    }

    #[inline]
    pub(crate) fn get(&self, index: I) -> Option<&T> {
        self.0.get(index.position())
    }

    #[inline]
    pub(crate) fn get_mut(&mut self, index: I) -> Option<&mut T> {
        self.0.get_mut(index.position())
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (I, &T)> {
        self.0.iter().map(|(key, value)| (I::new(key), value))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (I, &mut T)> {
        self.0.iter_mut().map(|(key, value)| (I::new(key), value))
    }
}

impl<I: TableIndex, T> Index<I> for Table<I, T> {
    type Output = T;

    #[inline]
    #[track_caller]
    fn index(&self, index: I) -> &T {
        &self.0[index.position()]
    }
}

impl<I: TableIndex, T> IndexMut<I> for Table<I, T> {
    #[inline]
    #[track_caller]
    fn index_mut(&mut self, index: I) -> &mut T {
        &mut self.0[index.position()]
    }
}
