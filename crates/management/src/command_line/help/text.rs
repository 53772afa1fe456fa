//! Wraps paragraphs and two-column tables to a width.

/// Indentation of a description that stands below its name.
pub(super) const BELOW_NAME: &str = "          ";

/// A text that grows line by line.
pub(super) struct Text {
    columns: usize,
    lines: Vec<String>,
}

// === impl Text ===

impl Text {
    pub(super) fn new(columns: usize) -> Self {
        Self {
            columns,
            lines: Vec::new(),
        }
    }

    /// Adds a line without wrapping it.
    pub(super) fn line(&mut self, line: impl Into<String>) {
        self.lines.push(line.into());
    }

    pub(super) fn heading(&mut self, heading: &str) {
        self.line("");
        self.line(format!("{heading}:"));
    }

    /// Adds `text` after `prefix`, and indents further lines by the width of the prefix.
    pub(super) fn paragraph(&mut self, prefix: &str, text: &str) {
        let indent = prefix.len();
        let mut prefix = prefix;
        for line in wrap(text, self.columns.saturating_sub(indent)) {
            self.line(format!("{prefix:indent$}{line}").trim_end());
            prefix = "";
        }
    }

    /// Adds names with their descriptions: side by side, unless too little of the width would be left.
    pub(super) fn table(&mut self, heading: &str, rows: &[(String, String)]) {
        let Some(width) = rows.iter().map(|(name, _)| name.len()).max() else {
            return;
        };
        self.heading(heading);
        for (name, description) in rows {
            let prefix = format!("  {name:width$}  ");
            let room = self.columns.saturating_sub(prefix.len());
            let overflows = wrap(description, room)
                .iter()
                .any(|line| line.chars().count() > room);
            if room < self.columns / 2 || overflows || description.is_empty() {
                self.line(prefix.trim_end());
                self.paragraph(BELOW_NAME, description);
            } else {
                self.paragraph(&prefix, description);
            }
        }
    }

    pub(super) fn finish(self) -> String {
        self.lines.join("\n")
    }
}

/// Breaks each line of a text at spaces.
pub(super) fn wrap(text: &str, columns: usize) -> Vec<String> {
    let mut lines = Vec::new();
    for paragraph in text.lines() {
        let mut pieces = unbreakable_pieces(paragraph).into_iter();
        let mut line = pieces.next().unwrap_or_default();
        for piece in pieces {
            if line.chars().count() + piece.chars().count() < columns {
                line.push(' ');
                line.push_str(&piece);
            } else {
                lines.push(std::mem::replace(&mut line, piece));
            }
        }
        lines.push(line);
    }
    lines
}

/// Splits a line into words. A label such as `[env:` stays with its value. A flag stays with the previous word, because
/// it would look like a new entry at the start of a line.
fn unbreakable_pieces(line: &str) -> Vec<String> {
    let is_label = |piece: &str| piece.starts_with('[') && piece.ends_with(':');
    let mut pieces: Vec<String> = Vec::new();
    for word in line.split_whitespace() {
        match pieces.last_mut() {
            Some(last) if is_label(last) || word.starts_with('-') => {
                last.push(' ');
                last.push_str(word);
            }
            _ => pieces.push(word.to_owned()),
        }
    }
    pieces
}
