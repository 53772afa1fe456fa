//! The resources, scopes and metrics of an `ExportMetricsServiceRequest`. The numbers are those of its fields in
//! OpenTelemetry's `metrics.proto`.

use prost::Message;

use crate::wire::{Malformed, bounded, nested, single};

/// The metrics of one process.
#[derive(Clone, Copy)]
pub(crate) struct Resource<'a> {
    /// The message with its attributes.
    pub(crate) description: &'a [u8],
    message: &'a [u8],
}

/// The metrics of one library.
pub(crate) struct Scope<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) version: &'a [u8],
    pub(crate) schema_url: &'a [u8],
    description: &'a [u8],
    message: &'a [u8],
}

pub(crate) struct Metric<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) description: &'a [u8],
    pub(crate) unit: &'a [u8],
    pub(crate) kind: Kind,
    pub(crate) temporality: Temporality,
    /// The message with the points.
    pub(crate) data: &'a [u8],
}

/// Saved keys contain these numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Gauge = 1,
    /// A sum that can fall.
    Level = 2,
    Counter = 3,
    Histogram = 4,
    ExponentialHistogram = 5,
    Summary = 6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Temporality {
    /// Gauges have none. It makes other points invalid.
    Unspecified,
    /// A point has what happened since the previous one.
    Delta,
    /// A point has what happened since its start time.
    Cumulative,
}

/// The fields that `Sum`, `Histogram` and `ExponentialHistogram` have beside their points.
#[derive(Message)]
struct Aggregation {
    #[prost(int32, tag = "2")]
    temporality: i32,
    #[prost(bool, tag = "3")]
    is_monotonic: bool,
}

pub(crate) fn resources(request: &[u8]) -> impl Iterator<Item = Result<Resource<'_>, Malformed>> {
    nested(request, 1).map(|message| {
        let message = message?;
        Ok(Resource {
            description: bounded(single(message, 1)?)?,
            message,
        })
    })
}

/// Checks everything above the points, so that a request that is cut off changes nothing.
pub(crate) fn check(request: &[u8]) -> Result<(), Malformed> {
    for resource in resources(request) {
        for scope in resource?.scopes() {
            for metric in scope?.metrics() {
                metric?.points().try_for_each(|point| point.map(drop))?;
            }
        }
    }
    Ok(())
}

impl<'a> Resource<'a> {
    pub(crate) fn attributes(self) -> impl Iterator<Item = Result<&'a [u8], Malformed>> {
        nested(self.description, 1)
    }

    pub(crate) fn scopes(self) -> impl Iterator<Item = Result<Scope<'a>, Malformed>> {
        nested(self.message, 2).map(|message| {
            let message = message?;
            let description = bounded(single(message, 1)?)?;
            Ok(Scope {
                name: single(description, 1)?,
                version: single(description, 2)?,
                schema_url: bounded(single(message, 3)?)?,
                description,
                message,
            })
        })
    }
}

impl<'a> Scope<'a> {
    pub(crate) fn attributes(&self) -> impl Iterator<Item = Result<&'a [u8], Malformed>> + use<'a> {
        nested(self.description, 3)
    }

    pub(crate) fn metrics(&self) -> impl Iterator<Item = Result<Metric<'a>, Malformed>> + use<'a> {
        nested(self.message, 2).map(|message| Metric::read(message?))
    }
}

impl<'a> Metric<'a> {
    fn read(message: &'a [u8]) -> Result<Self, Malformed> {
        const DATA_FIELDS: [(u64, Kind); 5] = [
            (5, Kind::Gauge),
            (7, Kind::Level),
            (9, Kind::Histogram),
            (10, Kind::ExponentialHistogram),
            (11, Kind::Summary),
        ];
        let mut kind = Kind::Gauge;
        let mut data: &[u8] = &[];
        for (number, candidate) in DATA_FIELDS {
            if let Some(found) = nested(message, number).last() {
                kind = candidate;
                data = found?;
            }
        }

        let aggregation = Aggregation::decode(data).map_err(|_| Malformed)?;
        if kind == Kind::Level && aggregation.is_monotonic {
            kind = Kind::Counter;
        }
        let temporality = match (kind, aggregation.temporality) {
            (Kind::Gauge | Kind::Summary, _) => Temporality::Unspecified,
            (_, 1) => Temporality::Delta,
            (_, 2) => Temporality::Cumulative,
            _ => Temporality::Unspecified,
        };
        Ok(Self {
            name: bounded(single(message, 1)?)?,
            description: single(message, 2)?,
            unit: bounded(single(message, 3)?)?,
            kind,
            temporality,
            data,
        })
    }

    pub(crate) fn points(&self) -> impl Iterator<Item = Result<&'a [u8], Malformed>> + use<'a> {
        nested(self.data, 1)
    }

    pub(crate) fn is_valid(&self) -> bool {
        let needs_temporality = !matches!(self.kind, Kind::Gauge | Kind::Summary);
        let lacks_temporality = needs_temporality && self.temporality == Temporality::Unspecified;
        !self.name.is_empty() && !lacks_temporality
    }
}

impl Kind {
    /// Whether the senders of a service share a series.
    pub(crate) fn is_total(self) -> bool {
        matches!(
            self,
            Self::Counter | Self::Histogram | Self::ExponentialHistogram
        )
    }
}
