//! Renders the demo's table for a terminal. Cells are padded before they are coloured, so columns line up.

use std::time::Duration;

use super::books::FridgeAccount;
use super::fridge::Statistics;
use super::fridges::SimulatedFridge;
use crate::cli::display::terminal::{BOLD, ColourMode, FAINT, RED, YELLOW, paint};
use crate::cli::display::words::grouped;

/// The number of fridges shown. The others appear only in the totals.
pub(super) const ROWS_MAX: usize = 12;
/// The number of recent events shown under the table.
pub(super) const NEWS_MAX: usize = 5;

pub(super) struct TableView<'a> {
    pub(super) title: String,
    /// The URL of the live page, while a node serves it.
    pub(super) page: Option<&'a str>,
    pub(super) rows: Vec<(&'a SimulatedFridge, &'a FridgeAccount)>,
    /// The number of fridges without a row.
    pub(super) more: usize,
    pub(super) elapsed: Duration,
    pub(super) sums: String,
    pub(super) news: &'a [String],
}

pub(super) fn lines(view: &TableView<'_>, colour: ColourMode) -> Vec<String> {
    // The URL has its own line, because a line that wraps would break the redrawing.
    let page = view.page.map(|page| format!("live at {page}")).unwrap_or_default();
    let mut lines = vec![paint(&view.title, BOLD, colour), page, String::new()];
    let head = format!(
        "{:<12} {:<6} {:>6} {:>9} {:>7} {:>7} {:>7} {:>7}",
        "fridge", "door", "now", "readings", "lowest", "mean", "highest", "alarms"
    );
    lines.push(paint(&head, FAINT, colour));
    lines.extend(view.rows.iter().map(|(fridge, account)| line_of(fridge, account, colour)));
    if view.more > 0 {
        lines.push(paint(&format!("and {} more", view.more), FAINT, colour));
    }
    lines.push(String::new());
    lines.push(timed(view.elapsed, &view.sums));
    lines.push(String::new());
    let shown = view.news.len().saturating_sub(NEWS_MAX);
    let news = view.news.get(shown..).unwrap_or_default();
    lines.extend((0..NEWS_MAX).map(|index| news.get(index).cloned().unwrap_or_default()));
    lines
}

/// Puts the time since the start of the demo before `text`.
pub(super) fn timed(elapsed: Duration, text: &str) -> String {
    format!("{:>5.1} s  {text}", elapsed.as_secs_f64())
}

fn line_of(fridge: &SimulatedFridge, account: &FridgeAccount, colour: ColourMode) -> String {
    let Statistics { count, minimum, mean, maximum, .. } = account.statistics;
    let door = format!("{:<6}", if fridge.is_open() { "open" } else { "closed" });
    let door = paint(&door, if fridge.is_open() { YELLOW } else { FAINT }, colour);
    let celsius = fridge.celsius;
    let readings = grouped(count);
    let alarms = account.alarms;
    let numbers =
        format!("{celsius:>6.1} {readings:>9} {minimum:>7.1} {mean:>7.2} {maximum:>7.1} {alarms:>7}");
    let alarm = if account.is_alarmed { paint("  TOO WARM", RED, colour) } else { String::new() };
    format!("{:<12} {door} {numbers}{alarm}", fridge.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(name: &str, count: u64, is_alarmed: bool) -> (SimulatedFridge, FridgeAccount) {
        let open_seconds = f64::from(u8::from(is_alarmed));
        let mut account = FridgeAccount::default();
        account.statistics =
            Statistics { count, minimum: 3.9, mean: 4.567, maximum: 12.3, ..Statistics::default() };
        account.alarms = 1;
        account.is_alarmed = is_alarmed;
        (SimulatedFridge { name: name.to_owned(), celsius: 12.34, open_seconds }, account)
    }

    #[test]
    fn columns_line_up_without_colours_and_fit_a_terminal() {
        let rows = [row("bar", 7, false), row("kitchen", 12_345, true)];
        let view = TableView {
            title: "FogFun demo: 200 fridges, QoS 2, 5 of 5 boards running".to_owned(),
            page: Some("http://127.0.0.1:8094/"),
            rows: rows.iter().map(|(fridge, account)| (fridge, account)).collect(),
            more: 0,
            elapsed: Duration::ZERO,
            sums: String::new(),
            news: &[],
        };
        let lines = lines(&view, ColourMode::Off);
        assert_eq!(lines[3], "fridge       door      now  readings  lowest    mean highest  alarms");
        assert_eq!(lines[4], "bar          closed   12.3         7     3.9    4.57    12.3       1");
        assert_eq!(
            lines[5],
            "kitchen      open     12.3    12,345     3.9    4.57    12.3       1  TOO WARM"
        );
        assert!(lines.iter().all(|line| line.len() < 80));
    }

    #[test]
    fn colours_change_no_letter() {
        let (fridge, account) = row("bar", 7, true);
        let bare = line_of(&fridge, &account, ColourMode::Off);
        let mut coloured = line_of(&fridge, &account, ColourMode::On);
        for code in ["\x1b[1;31m", "\x1b[33m", "\x1b[2m", "\x1b[0m"] {
            coloured = coloured.replace(code, "");
        }
        assert_eq!(bare, coloured);
    }
}
