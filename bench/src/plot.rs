//! Draws the ratios of the short page as a bar chart in SVG. For costs and rates alike, a bar points
//! to the right if the image is better.

use std::cmp::Ordering;

use crate::comparison::Comparison;
use crate::headline::Headline;
use crate::table::number;

/// Width of the picture. All lengths are in pixels.
const WIDTH: usize = 800;
const MARGIN: usize = 14;
/// Height of a line of text, or of a bar with its gap.
const LINE: usize = 20;
/// Height of a comparison: its title, its bar and a gap.
const BLOCK: usize = 2 * LINE + 6;
/// Where bars begin: the place at which both programs are equal.
const CENTRE: usize = WIDTH / 2;
/// Length of a bar for a factor of ten. The scale is logarithmic, and the same in all charts.
const DECADE: f64 = 220.0;
/// Bars end at this factor, so that they stay in the picture.
const FACTOR_MAX: f64 = 55.0;
/// The factors that are marked on each side of the centre.
const TICKS: [f64; 4] = [2.0, 5.0, 10.0, 30.0];

const BETTER_COLOUR: &str = "#1f6fd0";
const WORSE_COLOUR: &str = "#c8551b";
const TIE_COLOUR: &str = "#9aa4af";

/// Draws a bar for each comparison, and the scale below them.
pub(crate) fn svg(image: &str, headlines: &[Headline<'_>]) -> String {
    let scale_top = MARGIN + headlines.len() * BLOCK;
    let height = scale_top + 2 * LINE + MARGIN;
    // A picture cannot see the theme of the page around it, so it brings its own background.
    let mut text = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13" fill="#1f2328" text-anchor="middle">
<rect width="{WIDTH}" height="{height}" rx="8" fill="#f6f8fa"/>
"##
    );
    text += &scale(image, scale_top);
    for (index, headline) in headlines.iter().enumerate() {
        text += &bar(headline.comparison, MARGIN + index * BLOCK);
    }
    text + "</svg>\n"
}

/// Draws the grid down to `top`, and its labels from there downwards.
fn scale(image: &str, top: usize) -> String {
    let mut marks = vec![(CENTRE, "equal".to_owned())];
    for factor in TICKS {
        marks.push((position(factor), format!("{factor}×")));
        marks.push((position(1.0 / factor), format!("{factor}×")));
    }

    let mut text = String::new();
    for (x, name) in marks {
        text += &format!("<path d=\"M{x} {MARGIN}V{top}\" stroke=\"#dfe4e9\"/>\n");
        text += &label(x, top + 4, &name);
    }
    text += &label(WIDTH / 4, top + LINE + 4, &format!("← {image} is worse"));
    text + &label(
        WIDTH * 3 / 4,
        top + LINE + 4,
        &format!("{image} is better →"),
    )
}

/// Draws the title, the bar and the values of a comparison, from `top` downwards.
fn bar(comparison: &Comparison, top: usize) -> String {
    let title = format!("{}, beside {}", comparison.case.label, comparison.peer);
    let colour = match comparison.clear_advantage().total_cmp(&1.0) {
        Ordering::Greater => BETTER_COLOUR,
        Ordering::Less => WORSE_COLOUR,
        Ordering::Equal => TIE_COLOUR,
    };
    let end = position(comparison.advantage());
    format!(
        "{}<rect x=\"{}\" y=\"{}\" width=\"{}\" height=\"16\" fill=\"{colour}\"/>\n{}",
        label(CENTRE, top, &title),
        end.min(CENTRE),
        top + LINE,
        end.abs_diff(CENTRE).max(2),
        values(comparison, end, top + LINE)
    )
}

/// Draws the figures of the image and of the peer, on the side of the centre that the bar leaves free.
fn values(comparison: &Comparison, bar_end: usize, top: usize) -> String {
    let (x, anchor) = if bar_end < CENTRE {
        (CENTRE + MARGIN / 2, "start")
    } else {
        (CENTRE - MARGIN / 2, "end")
    };
    let ours = number(comparison.ours.median());
    let theirs = number(comparison.theirs.median());
    let unit = comparison.case.unit;
    format!(
        "<text x=\"{x}\" y=\"{}\" text-anchor=\"{anchor}\" font-weight=\"bold\">{ours} {unit} vs {theirs} {unit}</text>\n",
        top + 12
    )
}

/// Where the bar for an advantage ends.
fn position(advantage: f64) -> usize {
    let decades = advantage.clamp(1.0 / FACTOR_MAX, FACTOR_MAX).log10();
    (CENTRE as f64 + decades * DECADE).round() as usize
}

/// Draws a line of text that is centred on `x`.
fn label(x: usize, top: usize, text: &str) -> String {
    format!(
        "<text x=\"{x}\" y=\"{}\">{}</text>\n",
        top + 12,
        escape(text)
    )
}

/// Turns a text of a Markdown table into a text of XML.
fn escape(text: &str) -> String {
    text.replace('`', "")
        .replace('&', "&amp;")
        .replace('<', "&lt;")
}

#[cfg(test)]
mod tests {
    use super::bar;
    use crate::comparison::Case;
    use crate::report::Report;
    use crate::report::tests::results;

    #[test]
    fn values_stand_opposite_the_bar() {
        for (values, expected) in [
            (
                [1.0, 10.0],
                r#"<text x="393" y="32" text-anchor="end" font-weight="bold">1.00 ms vs 10.0 ms<"#,
            ),
            (
                [10.0, 1.0],
                r#"<text x="407" y="32" text-anchor="start" font-weight="bold">10.0 ms vs 1.00 ms<"#,
            ),
        ] {
            let mut report = Report::default();
            report.record(Case::cost("Start", "ms"), &results(&values), "value");
            let svg = bar(&report.comparisons[0], 0);
            assert!(svg.contains(expected), "{svg}");
        }
    }

    #[test]
    fn better_is_to_the_right_for_costs_and_rates() {
        for (case, values, left) in [
            (Case::cost("Start", "ms"), [1.0, 10.0], 400),
            (Case::rate("Output", "MB/s"), [10.0, 1.0], 400),
            (Case::cost("Start", "ms"), [10.0, 1.0], 180),
            (Case::rate("Output", "MB/s"), [1.0, 10.0], 180),
        ] {
            let mut report = Report::default();
            report.record(case, &results(&values), "value");
            let svg = bar(&report.comparisons[0], 0);
            let expected = format!(r#"<rect x="{left}" y="20" width="220""#);
            assert!(svg.contains(&expected), "{svg}");
        }
    }
}
