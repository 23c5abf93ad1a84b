//! Reads the tables of cases that Python runs too.

pub(super) struct Case {
    pub(super) claim: &'static str,
    pub(super) events: Vec<&'static str>,
    pub(super) results: Vec<&'static str>,
}

pub(super) fn cases(table: &'static str) -> Vec<Case> {
    let lines: Vec<_> = table.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    let case = |lines: &[&'static str]| {
        let (events, results) = lines[1].trim().split_once(" => ").unwrap();
        Case { claim: lines[0], events: events.split("; ").collect(), results: results.split(", ").collect() }
    };
    lines.chunks(2).map(case).collect()
}
