//! Formats tables in Markdown, and the numbers in them.

/// A table. Its columns are padded, so that it can also be read in a terminal.
pub(crate) struct Table {
    columns: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub(crate) fn new(columns: &[&str]) -> Self {
        Self {
            columns: columns.iter().map(|&column| column.to_owned()).collect(),
            rows: Vec::new(),
        }
    }

    pub(crate) fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().collect());
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub(crate) fn markdown(&self) -> String {
        let widths = self.widths();
        let dashes: Vec<String> = widths.iter().map(|width| "-".repeat(*width)).collect();

        let mut text = line(&self.columns, &widths) + &line(&dashes, &widths);
        for row in &self.rows {
            text += &line(row, &widths);
        }
        text
    }

    /// The width of each column in characters. Markdown needs at least three.
    fn widths(&self) -> Vec<usize> {
        let mut widths = vec![3; self.columns.len()];
        for row in self.rows.iter().chain([&self.columns]) {
            for (width, cell) in widths.iter_mut().zip(row) {
                *width = cell.chars().count().max(*width);
            }
        }
        widths
    }
}

fn line(cells: &[String], widths: &[usize]) -> String {
    let mut line = String::from("|");
    for (cell, width) in cells.iter().zip(widths) {
        line += &format!(" {cell:<width$} |");
    }
    line + "\n"
}

/// Formats a measured value with two or three significant digits, or without decimals if it is
/// larger or zero.
pub(crate) fn number(value: f64) -> String {
    if value >= 100.0 || value == 0.0 {
        thousands(value)
    } else if value >= 10.0 {
        format!("{value:.1}")
    } else if value >= 0.1 {
        format!("{value:.2}")
    } else {
        format!("{value:.3}")
    }
}

/// Formats a number without decimals, with commas between its thousands.
pub(crate) fn thousands(number: f64) -> String {
    let digits = format!("{:.0}", number.max(0.0));
    let mut text = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::number;

    #[test]
    fn larger_numbers_have_fewer_decimals() {
        for (value, text) in [
            (0.0, "0"),
            (0.0671, "0.067"),
            (0.876, "0.88"),
            (13.32, "13.3"),
            (999.6, "1,000"),
            (1_234_567.0, "1,234,567"),
        ] {
            assert_eq!(number(value), text);
        }
    }
}
