//! Divides a long run of tests into parts that can run separately.

use std::str::FromStr;

/// One of several parts, which together have each test once.
#[derive(Clone, Copy)]
pub(crate) struct Shard {
    /// Counts from 1.
    number: u32,
    count: u32,
}

impl Shard {
    /// The argument of nextest that selects this part.
    pub(crate) fn argument(self) -> String {
        format!("--partition=count:{}/{}", self.number, self.count)
    }
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const EXPECTED: &str = "expected a part and the number of parts, such as 1/2";
        let (number, count) = text.split_once('/').ok_or(EXPECTED)?;
        let number = number.parse().map_err(|_| EXPECTED)?;
        let count = count.parse().map_err(|_| EXPECTED)?;
        if !(1..=count).contains(&number) {
            return Err(EXPECTED);
        }
        Ok(Self { number, count })
    }
}
