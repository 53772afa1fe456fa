//! Chooses the format of a page by the header `Accept`.

/// One entry of the header, such as `text/plain; version=0.0.4; q=0.5`.
#[derive(Clone, Copy, Debug)]
pub struct MediaRange<'a>(&'a str);

impl<'a> MediaRange<'a> {
    /// Whether the entry names this media type.
    #[must_use]
    pub fn is(self, media_type: &str) -> bool {
        let name = self.0.split(';').next().unwrap_or_default();
        name.trim().eq_ignore_ascii_case(media_type)
    }

    /// The value of a parameter, without quotes.
    #[must_use]
    pub fn parameter(self, name: &str) -> Option<&'a str> {
        let mut parameters = self.0.split(';').filter_map(|part| part.split_once('='));
        let (_, value) = parameters.find(|(other, _)| other.trim().eq_ignore_ascii_case(name))?;
        Some(value.trim().trim_matches('"'))
    }
}

/// The known format with the highest weight `q`, and the first one among equals. A weight of 0 means that the client
/// does not accept the format (RFC 9110, 12.4.2), and an invalid one is ignored.
pub fn preferred<F>(accept: &str, format_of: impl Fn(MediaRange<'_>) -> Option<F>) -> Option<F> {
    let mut best = None;
    let mut highest = 0.0;
    for range in accept.split(',').map(MediaRange) {
        let weight = range.parameter("q").and_then(|text| text.parse().ok());
        let weight = weight.unwrap_or(1.0_f64).clamp(0.0, 1.0);
        if weight > highest
            && let Some(format) = format_of(range)
        {
            best = Some(format);
            highest = weight;
        }
    }
    best
}
