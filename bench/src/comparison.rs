//! Describes what was measured, and how the image compares with a peer.

use crate::figures::Rounds;

/// Figures that are closer than this factor count as a tie.
const CLEAR_FACTOR_MIN: f64 = 1.03;

/// A kind of work and the figure that is measured for it.
#[derive(Clone, Debug)]
pub(crate) struct Case {
    /// Text in tables and plots. A reader must understand it without the method.
    pub(crate) label: String,
    pub(crate) unit: &'static str,
    pub(crate) lower_is_better: bool,
    pub(crate) goals: Vec<Goal>,
    /// If set, the short page shows the case whatever its ratio is, under this name.
    pub(crate) featured_as: Option<&'static str>,
    /// Whether the short page and the README show the case directly below the image's ordinary one.
    pub(crate) is_also_ordinary: bool,
}

/// A value that the project wants to reach.
#[derive(Clone, Debug)]
pub(crate) struct Goal {
    /// With a peer, `value` is the ratio to that peer.
    pub(crate) peer: Option<&'static str>,
    pub(crate) value: f64,
}

/// The figures of the image and of one peer for the same case.
#[derive(Clone, Debug)]
pub(crate) struct Comparison {
    pub(crate) case: Case,
    pub(crate) ours: Rounds,
    pub(crate) peer: &'static str,
    pub(crate) theirs: Rounds,
}

// === impl Case ===

impl Case {
    /// Label of the case that every image has.
    pub(crate) const SIZE: &str = "Size of the binary";

    /// A figure for which lower is better, such as time or memory.
    pub(crate) fn cost(label: impl Into<String>, unit: &'static str) -> Self {
        Self {
            label: label.into(),
            unit,
            lower_is_better: true,
            goals: Vec::new(),
            featured_as: None,
            is_also_ordinary: false,
        }
    }

    /// A figure for which higher is better, such as throughput.
    pub(crate) fn rate(label: impl Into<String>, unit: &'static str) -> Self {
        Self {
            lower_is_better: false,
            ..Self::cost(label, unit)
        }
    }

    /// Puts the case on the short page, if it has a peer.
    pub(crate) fn featured_as(mut self, name: &'static str) -> Self {
        self.featured_as = Some(name);
        self
    }

    /// Makes the case a further ordinary one, if it has a peer.
    pub(crate) fn also_ordinary(mut self) -> Self {
        self.is_also_ordinary = true;
        self
    }

    /// Adds a goal for the image's figure.
    pub(crate) fn goal(mut self, value: impl Into<Option<f64>>) -> Self {
        if let Some(value) = value.into() {
            self.goals.push(Goal { peer: None, value });
        }
        self
    }

    /// Adds a goal for the ratio of the image's figure to that of a peer.
    pub(crate) fn ratio_goal(mut self, peer: &'static str, value: impl Into<Option<f64>>) -> Self {
        if let Some(value) = value.into() {
            let peer = Some(peer);
            self.goals.push(Goal { peer, value });
        }
        self
    }
}

// === impl Comparison ===

impl Comparison {
    /// The image's figure divided by the peer's, for each round.
    fn ratios(&self) -> Rounds {
        self.ours.divided_by(&self.theirs)
    }

    /// The median of the ratios of all rounds.
    pub(crate) fn ratio(&self) -> f64 {
        self.ratios().median()
    }

    /// How many times better the image is than the peer; below 1 if it is worse.
    pub(crate) fn advantage(&self) -> f64 {
        if self.case.lower_is_better {
            1.0 / self.ratio()
        } else {
            self.ratio()
        }
    }

    /// The advantage, or 1 if the difference is within the noise.
    pub(crate) fn clear_advantage(&self) -> f64 {
        if self.is_clear() {
            self.advantage()
        } else {
            1.0
        }
    }

    /// Whether both medians are above zero, so that their ratio has a meaning.
    pub(crate) fn has_ratio(&self) -> bool {
        self.ours.median() > 0.0 && self.theirs.median() > 0.0
    }

    /// Whether the same program was ahead in all usual rounds, and the difference is not tiny.
    fn is_clear(&self) -> bool {
        let (lowest, highest) = self.ratios().range();
        let has_one_winner = highest < 1.0 || lowest > 1.0;
        has_one_winner && self.ratio().max(1.0 / self.ratio()) >= CLEAR_FACTOR_MIN
    }

    /// Whether the image is `better` or `worse` than the peer, or whether it is a `tie`.
    pub(crate) fn verdict(&self) -> &'static str {
        if !self.is_clear() {
            "tie"
        } else if self.advantage() > 1.0 {
            "better"
        } else {
            "worse"
        }
    }

    /// Cells of a table: the case, the image's figure, the peer with its figure, and the ratio. The
    /// first two are empty if the row `above` has them already.
    pub(crate) fn cells(&self, above: Option<&Self>) -> [String; 4] {
        let peer = format!("{}: {}", self.peer, self.theirs.median_with(self.case.unit));
        let ratio = format!("{}, {}", self.ratios().summary(""), self.verdict());
        if above.is_some_and(|above| above.has_case_of(self)) {
            return [String::new(), String::new(), peer, ratio];
        }
        [
            self.case.label.clone(),
            self.ours.median_with(self.case.unit),
            peer,
            ratio,
        ]
    }

    /// Whether both comparisons have the same figure of the image.
    pub(crate) fn has_case_of(&self, other: &Self) -> bool {
        self.case.label == other.case.label
    }
}
