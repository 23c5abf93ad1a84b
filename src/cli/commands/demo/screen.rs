//! The demo's output: a live table on a terminal, lines elsewhere, one JSON object for a script.

use std::time::{Duration, Instant};

use super::table::{self, TableView};
use crate::cli::arguments::Demo;
use crate::cli::display::terminal::{self, ColourMode, put};

/// The redraw interval: short enough to look live, long enough to read the numbers.
const TABLE_PERIOD: Duration = Duration::from_millis(200);
const LINE_PERIOD: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OutputStyle {
    Table(ColourMode),
    Lines,
    /// Prints only the final result.
    Json,
}

pub(super) struct Screen {
    style: OutputStyle,
    /// The number of table lines on the terminal.
    drawn: usize,
    /// The sums of the last progress line. A line that would repeat them is left out.
    printed_sums: String,
    due: Instant,
}

impl OutputStyle {
    /// Chooses the style from the options and the capabilities of standard output.
    pub(super) fn choose(options: &Demo) -> Self {
        if options.json {
            Self::Json
        } else if options.plain || !terminal::can_draw() {
            Self::Lines
        } else {
            Self::Table(ColourMode::choose())
        }
    }
}

impl Screen {
    pub(super) fn new(style: OutputStyle) -> Self {
        if matches!(style, OutputStyle::Table(_)) {
            // Hides the cursor, which would flicker.
            put("\x1b[?25l");
        }
        Self { style, drawn: 0, printed_sums: String::new(), due: Instant::now() }
    }

    pub(super) fn is_due(&self) -> bool {
        self.style != OutputStyle::Json && self.due <= Instant::now()
    }

    pub(super) fn show(&mut self, view: &TableView<'_>) {
        match self.style {
            OutputStyle::Table(colour) => {
                let lines = table::lines(view, colour);
                put(&terminal::redraw(&lines, self.drawn));
                self.drawn = lines.len();
                self.due = Instant::now() + TABLE_PERIOD;
            }
            OutputStyle::Lines => {
                if view.sums != self.printed_sums {
                    put(&format!("{}\n", table::timed(view.elapsed, &view.sums)));
                    self.printed_sums.clone_from(&view.sums);
                }
                self.due = Instant::now() + LINE_PERIOD;
            }
            OutputStyle::Json => {}
        }
    }

    /// Prints `news` as a line if the style is `Lines`. The live table shows it at its next redraw instead.
    pub(super) fn add_news(&self, news: &str) {
        if self.style == OutputStyle::Lines {
            put(&format!("{news}\n"));
        }
    }

    pub(super) fn finish(&self, words: &str, json: &serde_json::Value) {
        match self.style {
            OutputStyle::Json => put(&format!("{json}\n")),
            OutputStyle::Table(_) | OutputStyle::Lines => self.print(words),
        }
    }

    pub(super) fn print(&self, words: &str) {
        put(&format!("\n{words}\n"));
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        if matches!(self.style, OutputStyle::Table(_)) {
            put("\x1b[?25h");
        }
    }
}
