//! The three distributions, which choose the server for a hash: `ketama`, `modula` and `random`.
//!
//! For `ketama`, weights are calculated as `f32` in the same order as in nutcracker. The rounding decides how many
//! points a server has on the ring, and so which keys.
//!
//! nutcracker stores an entry for each unit of weight for `modula`. This module stores only sums of weights, which
//! gives the same result and needs little memory even for very large weights.

use std::fmt;

use serde::Serialize;

use super::Member;
use super::hash::md5_points;

/// Number of points on the ring of `ketama` for a server of average weight.
const POINTS_PER_SERVER: f32 = 160.0;
/// Number of points that are made from one MD5 digest.
const POINTS_PER_DIGEST: u32 = 4;
/// Longest text from which points are calculated, in bytes. The buffer of nutcracker has this size, and cuts off the
/// rest.
const POINT_TEXT_MAX: usize = 272;

/// How a hash chooses one of the live members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distribution {
    /// Consistent hashing: when a server is removed, only its keys move.
    Ketama,
    /// The hash modulo the sum of all weights. When a server is added or removed, most keys move.
    Modula,
    /// Any server for each request, with equal chances. Keys and weights are ignored.
    Random,
}

/// Finds the live member that has a hash.
#[derive(Clone, Debug)]
pub struct Ring {
    kind: Kind,
    /// For each member the number of its points (`ketama`), its weight (`modula`) or 1 (`random`). 0 if it is not live.
    shares: Vec<u32>,
}

#[derive(Clone, Debug)]
enum Kind {
    /// No live member.
    Empty,
    /// One live member, which has all keys.
    Single(u32),
    /// The points in ascending order, and the index of the member that has each. Two arrays, because a search reads
    /// many points and only one owner.
    Ketama { points: Vec<u32>, owners: Vec<u32> },
    /// Each live member has a range of remainders. `ends` has the first remainder after each range, in ascending order.
    Modula {
        ends: Vec<u32>,
        owners: Vec<u32>,
        total: u32,
    },
    /// The indices of the live members.
    Random { owners: Vec<u32> },
}

/// How a member was found for a hash. The command `locate --json` prints it as the member `found`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Slot {
    /// Only one member is live, so no hash was needed.
    OnlyServer,
    /// The first point of `ketama` that is not less than the hash.
    Point {
        /// Value of the point.
        point: u32,
        /// Number of the point on the ring, counted from 0.
        position: u32,
        /// Number of all points on the ring.
        points: u32,
        /// Whether the hash is larger than the last point, so that the first point counts.
        wrapped: bool,
    },
    /// The hash modulo the sum of the weights of all live members, for `modula`.
    Remainder {
        /// At least 0, and less than `weights`.
        remainder: u32,
        /// The sum of the weights.
        weights: u32,
    },
    /// Any member, for `random`.
    AnyServer,
}

// === impl Distribution ===

impl Distribution {
    /// All distributions, in the order of the enum.
    pub const ALL: [Distribution; 3] = [Self::Ketama, Self::Modula, Self::Random];

    /// The names of [`Distribution::ALL`] in configuration files.
    pub const NAMES: [&'static str; 3] = ["ketama", "modula", "random"];
}

impl fmt::Display for Distribution {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(Self::NAMES[*self as usize])
    }
}

// === impl Ring ===

impl Ring {
    /// Distributes hashes over those `members` for which `live` is `true`. Members without an entry in `live` get none.
    ///
    /// The members must be in the order of nutcracker. It decides which member has a point that two of them have, and
    /// the order of the ranges of `modula`.
    pub(crate) fn build(distribution: Distribution, members: &[Member], live: &[bool]) -> Ring {
        let owners: Vec<u32> = (0_u32..)
            .zip(members.iter().zip(live))
            .filter_map(|(index, (_, live))| live.then_some(index))
            .collect();

        let mut shares = vec![0; members.len()];
        let kind = match distribution {
            Distribution::Ketama => ketama(members, &owners, &mut shares),
            Distribution::Modula => modula(members, &owners, &mut shares),
            Distribution::Random => {
                owners.iter().for_each(|owner| shares[*owner as usize] = 1);
                Kind::Random {
                    owners: owners.clone(),
                }
            }
        };
        let kind = match owners[..] {
            [] => Kind::Empty,
            [only] => Kind::Single(only),
            _ => kind,
        };
        Ring { kind, shares }
    }

    /// The index of the member that has `hash`. `None` if no member is live.
    ///
    /// `random` is only called for [`Distribution::Random`], and only if more than one member is live.
    #[inline]
    pub fn lookup(&self, hash: u32, random: impl FnOnce() -> u32) -> Option<u32> {
        match &self.kind {
            Kind::Empty => None,
            Kind::Single(only) => Some(*only),
            Kind::Ketama { points, owners } => {
                let index = points.partition_point(|point| *point < hash);
                Some(owners[if index == owners.len() { 0 } else { index }])
            }
            Kind::Modula {
                ends,
                owners,
                total,
            } => {
                let remainder = hash % total;
                Some(owners[ends.partition_point(|end| *end <= remainder)])
            }
            Kind::Random { owners } => Some(owners[random() as usize % owners.len()]),
        }
    }

    /// Whether [`Ring::lookup`] does not use the hash.
    #[inline]
    pub fn ignores_hash(&self) -> bool {
        matches!(
            self.kind,
            Kind::Empty | Kind::Single(_) | Kind::Random { .. }
        )
    }

    /// Explains the result of [`Ring::lookup`] for `hash`. `None` if no member is live.
    pub fn slot(&self, hash: u32) -> Option<Slot> {
        match &self.kind {
            Kind::Empty => None,
            Kind::Single(_) => Some(Slot::OnlyServer),
            Kind::Ketama { points, .. } => {
                let found = points.partition_point(|point| *point < hash);
                let wrapped = found == points.len();
                let index = if wrapped { 0 } else { found };
                Some(Slot::Point {
                    point: points[index],
                    position: index as u32,
                    points: points.len() as u32,
                    wrapped,
                })
            }
            Kind::Modula { total, .. } => Some(Slot::Remainder {
                remainder: hash % total,
                weights: *total,
            }),
            Kind::Random { .. } => Some(Slot::AnyServer),
        }
    }

    /// For each member the number of its points (`ketama`), its weight (`modula`) or 1 (`random`). 0 if it is not live,
    /// or if its weight is too small for a point.
    pub fn shares(&self) -> &[u32] {
        &self.shares
    }

    /// The points of `ketama` in ascending order, each with the index of its member. Empty for other distributions, and
    /// if fewer than two members are live.
    pub fn points(&self) -> impl Iterator<Item = (u32, u32)> + '_ {
        let (points, owners): (&[u32], &[u32]) = match &self.kind {
            Kind::Ketama { points, owners } => (points, owners),
            _ => (&[], &[]),
        };
        points.iter().copied().zip(owners.iter().copied())
    }
}

/// Calculates the points of all live members, and sets their `shares`.
fn ketama(members: &[Member], live: &[u32], shares: &mut [u32]) -> Kind {
    // The configuration refuses weights whose sum needs more than 32 bits. In nutcracker, the sum would overflow.
    let total = live.iter().fold(0_u32, |sum, at| {
        sum.saturating_add(members[*at as usize].weight)
    });
    let mut ring: Vec<(u32, u32)> = Vec::with_capacity(live.len() * 160);
    for &owner in live {
        let member = &members[owner as usize];
        let digests = digest_count(member.weight, total, live.len() as u32);
        shares[owner as usize] = digests * POINTS_PER_DIGEST;
        for digest in 0..digests {
            let mut text = format!("{}-{digest}", member.label).into_bytes();
            text.truncate(POINT_TEXT_MAX);
            ring.extend(md5_points(&text).map(|point| (point, owner)));
        }
    }
    // The sort is stable, so the earlier member has a point that two of them have, as in nutcracker.
    ring.sort_by_key(|(point, _)| *point);
    let (points, owners) = ring.into_iter().unzip();
    Kind::Ketama { points, owners }
}

/// The number of MD5 digests from which the points of a member are made. Each digest gives four points.
fn digest_count(weight: u32, total: u32, live: u32) -> u32 {
    let fraction = weight as f32 / total as f32;
    let share = fraction * POINTS_PER_SERVER / POINTS_PER_DIGEST as f32 * live as f32;
    // nutcracker adds this constant as a `double`, and then converts the sum to a `float`.
    let share = (f64::from(share) + 1e-10) as f32;
    share.floor() as u32
}

/// Gives each live member a range of remainders, and sets its `shares`.
fn modula(members: &[Member], live: &[u32], shares: &mut [u32]) -> Kind {
    let mut total = 0_u32;
    let mut ends = Vec::with_capacity(live.len());
    for &owner in live {
        let weight = members[owner as usize].weight;
        shares[owner as usize] = weight;
        // The configuration refuses weights whose sum needs more than 32 bits, so nothing is cut off here.
        total = total.saturating_add(weight);
        ends.push(total);
    }
    Kind::Modula {
        ends,
        owners: live.to_vec(),
        total,
    }
}
