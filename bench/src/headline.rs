//! Chooses the comparisons for the short page: the ordinary cases, the best one and the worst one.

use anyhow::{Result, ensure};

use crate::comparison::Comparison;

/// A comparison on the short page.
pub(crate) struct Headline<'a> {
    /// Why the comparison is shown, such as `best` or `ordinary and worst`. Empty for another
    /// peer of a chosen case.
    pub(crate) role: String,
    pub(crate) comparison: &'a Comparison,
}

/// Returns the comparisons with the label `first`, and then those of the further ordinary cases.
fn ordinary<'a>(all: &'a [Comparison], first: &str) -> Result<Vec<&'a Comparison>> {
    let mut chosen: Vec<&Comparison> = all.iter().filter(|it| it.case.label == first).collect();
    ensure!(
        !chosen.is_empty(),
        "the ordinary case \"{first}\" was not measured"
    );
    chosen.extend(all.iter().filter(|it| it.case.is_also_ordinary));
    Ok(chosen)
}

/// Returns the [`ordinary`] comparisons, and then those with the highest and the lowest advantage. A
/// tie is never the best case beside a clear win, but may be the worst one. A comparison with two
/// roles is returned once. Each chosen case comes with all its peers. The remaining featured cases
/// follow.
pub(crate) fn choose<'a>(all: &'a [Comparison], first: &str) -> Result<Vec<Headline<'a>>> {
    let mut ordinary = ordinary(all, first)?;
    // Only the first peer of a case gets the role.
    ordinary.dedup_by(|next, previous| next.has_case_of(previous));

    let ranked = || all.iter().filter(|comparison| comparison.has_ratio());
    let by_advantage = |a: &&Comparison, b: &&Comparison| a.advantage().total_cmp(&b.advantage());
    let worst = ranked().min_by(by_advantage);
    let best = ranked().max_by(|a, b| {
        let order = a.clear_advantage().total_cmp(&b.clear_advantage());
        order.then(by_advantage(a, b))
    });

    let mut roles: Vec<_> = ordinary.iter().map(|it| ("ordinary", Some(*it))).collect();
    roles.extend([("best", best), ("worst", worst)]);
    let mut headlines: Vec<Headline<'a>> = Vec::new();
    for chosen in roles.iter().filter_map(|(_, chosen)| *chosen) {
        if headlines
            .iter()
            .any(|shown| shown.comparison.has_case_of(chosen))
        {
            continue;
        }
        for comparison in all.iter().filter(|other| other.has_case_of(chosen)) {
            let names: Vec<&str> = roles
                .iter()
                .filter(|(_, holder)| holder.is_some_and(|it| std::ptr::eq(it, comparison)))
                .map(|(name, _)| *name)
                .collect();
            headlines.push(Headline {
                role: names.join(" and "),
                comparison,
            });
        }
    }

    let ranked_count = headlines.len();
    for comparison in all {
        let has_case = |shown: &Headline<'_>| shown.comparison.has_case_of(comparison);
        if let Some(name) = comparison.case.featured_as
            && !headlines[..ranked_count].iter().any(has_case)
        {
            let is_further_peer = headlines.last().is_some_and(has_case);
            let role = if is_further_peer { "" } else { name };
            headlines.push(Headline {
                role: role.to_owned(),
                comparison,
            });
        }
    }
    Ok(headlines)
}

#[cfg(test)]
mod tests {
    use super::choose;
    use crate::comparison::{Case, Comparison};
    use crate::figures::Rounds;

    fn compare(case: Case, ours: &[f64], theirs: &[f64]) -> Comparison {
        Comparison {
            case,
            ours: Rounds::new(ours.to_vec()),
            peer: "peer",
            theirs: Rounds::new(theirs.to_vec()),
        }
    }

    fn cost(label: &str, ours: &[f64], theirs: &[f64]) -> Comparison {
        compare(Case::cost(label, "ms"), ours, theirs)
    }

    fn chosen(all: &[Comparison]) -> Vec<String> {
        let headlines = choose(all, "get").unwrap();
        headlines
            .iter()
            .map(|headline| format!("{}: {}", headline.role, headline.comparison.case.label))
            .collect()
    }

    #[test]
    fn costs_and_rates_are_ranked_together() {
        let all = [
            cost("memory", &[6.0], &[2.0]),
            compare(Case::rate("throughput", "/s"), &[50.0], &[10.0]),
            cost("get", &[9.0], &[10.0]),
            cost("pipelined", &[1.0], &[4.0]),
            compare(Case::rate("output", "/s"), &[5.0], &[10.0]),
        ];
        let expected = ["ordinary: get", "best: throughput", "worst: memory"];
        assert_eq!(chosen(&all), expected);
    }

    #[test]
    fn the_best_case_is_a_clear_win_and_the_worst_may_be_a_tie() {
        let all = [
            cost("get", &[9.0], &[10.0]),
            cost("pipelined", &[1.0], &[2.0]),
            cost("memory", &[11.0], &[10.0]),
            cost("lucky", &[1.0, 1.0, 9.0], &[2.0, 8.0, 9.0]),
            cost("unlucky", &[2.0, 8.0, 9.0], &[1.0, 1.0, 9.0]),
            cost("negative", &[-0.6], &[-0.1]),
            cost("zero", &[0.0], &[1.0]),
        ];
        let expected = ["ordinary: get", "best: pipelined", "worst: unlucky"];
        assert_eq!(chosen(&all), expected);
    }

    #[test]
    fn chosen_case_comes_once_with_all_its_peers() {
        let all = [
            cost("get", &[2.0], &[8.0]),
            cost("get", &[2.0], &[3.0]),
            cost("get", &[2.0], &[1.0]),
            cost("set", &[2.0], &[2.0]),
        ];
        assert_eq!(
            chosen(&all),
            ["ordinary and best: get", ": get", "worst: get"]
        );
    }

    #[test]
    fn featured_case_is_shown_once_whatever_its_ratio() {
        let featured = |label| Case::cost(label, "ms").featured_as("latency");
        let all = [
            cost("get", &[1.0], &[8.0]),
            compare(featured("median"), &[2.0], &[2.0]),
            compare(featured("median"), &[2.0], &[3.0]),
            compare(featured("tail"), &[9.0], &[3.0]),
        ];
        let expected = [
            "ordinary and best: get",
            "worst: tail",
            "latency: median",
            ": median",
        ];
        assert_eq!(chosen(&all), expected);
    }

    #[test]
    fn further_ordinary_case_follows_the_first_one() {
        let socket = || Case::cost("socket", "ms").also_ordinary();
        let all = [
            compare(socket(), &[4.0], &[2.0]),
            compare(socket(), &[4.0], &[4.0]),
            cost("set", &[1.0], &[8.0]),
            cost("get", &[2.0], &[2.0]),
        ];
        let expected = [
            "ordinary: get",
            "ordinary and worst: socket",
            ": socket",
            "best: set",
        ];
        assert_eq!(chosen(&all), expected);
    }

    #[test]
    fn missing_ordinary_case_is_an_error() {
        assert!(choose(&[cost("memory", &[1.0], &[2.0])], "get").is_err());
    }
}
