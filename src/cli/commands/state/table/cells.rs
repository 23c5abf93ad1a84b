//! Converts between the text of a field and a cell of CSV, as spreadsheets write and read that.
//!
//! An apostrophe in front keeps a cell from being taken for a formula. It is not part of the value.

use std::borrow::Cow;

use fogfun_core::admin::objects::Kind;

/// The decimal mark of a CSV file, or of one of its cells.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DecimalMark {
    Point,
    Comma,
    Unknown,
}

/// Puts a cell in quotes if it has any separator, because LibreOffice splits at all three by default.
pub(super) fn quoted(cell: &str) -> Cow<'_, str> {
    if cell.contains([',', ';', '\t', '"', '\r', '\n']) {
        format!("\"{}\"", cell.replace('"', "\"\"")).into()
    } else {
        cell.into()
    }
}

pub(super) fn guarded(text: &str) -> Cow<'_, str> {
    if needs_guard(text) { format!("'{text}").into() } else { text.into() }
}

fn needs_guard(text: &str) -> bool {
    let is_number = text.parse::<f64>().is_ok_and(f64::is_finite);
    let is_formula =
        text.trim_start_matches(' ').starts_with(['=', '+', '-', '@', '\t', '\r', '\n']) && !is_number;
    is_formula || text.is_empty() || text.strip_prefix('\'').is_some_and(needs_guard)
}

fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'').filter(|rest| needs_guard(rest)).unwrap_or(cell)
}

/// Puts an apostrophe before an id that an import would otherwise trim, or refuse as rounded by a
/// spreadsheet.
pub(super) fn guarded_id(id: &str) -> Cow<'_, str> {
    if id.starts_with('\'') || id != id.trim() || is_rounded(id) {
        format!("'{id}").into()
    } else {
        guarded(id)
    }
}

pub(super) fn id_of(cell: &str) -> Result<&str, String> {
    match cell.strip_prefix('\'') {
        Some(id) => Ok(id),
        None if is_rounded(cell) => Err(format!(
            "the spreadsheet has rounded the id to `{cell}`: format the column as text, and fill it again"
        )),
        None => Ok(cell.trim()),
    }
}

fn is_rounded(id: &str) -> bool {
    id.contains("E+") && id.replace(',', ".").parse::<f64>().is_ok()
}

/// Returns the text for a field of this kind, or `None` if the cell is empty.
pub(super) fn text_of(cell: &str, kind: &Kind, decimals: DecimalMark) -> Result<Option<String>, String> {
    let trimmed = cell.trim();
    if cell.is_empty() || trimmed.is_empty() && *kind != Kind::Text {
        return Ok(None);
    }
    Ok(Some(match kind {
        // An integer has no decimals, so `12.000` is more likely twelve thousand in any file.
        Kind::Int => number_of(unguarded(trimmed), DecimalMark::Unknown)?,
        _ if is_number(kind) => number_of(unguarded(trimmed), decimals)?,
        Kind::Date | Kind::Timestamp => date_of(trimmed)?,
        Kind::Time if let Some(time) = convert_twelve_hours(trimmed) => time,
        Kind::Bool if TRUE_WORDS.iter().any(|word| trimmed.eq_ignore_ascii_case(word)) => "true".to_owned(),
        Kind::Bool if FALSE_WORDS.iter().any(|word| trimmed.eq_ignore_ascii_case(word)) => "false".to_owned(),
        _ => unguarded(cell).to_owned(),
    }))
}

pub(super) fn is_number(kind: &Kind) -> bool {
    matches!(kind, Kind::Int | Kind::Float | Kind::Decimal | Kind::Timedelta)
}

/// Returns the decimal mark that a number shows beyond doubt. Both `0,35` and `1.000.000` show a comma.
pub(super) fn decimals_of(cell: &str) -> DecimalMark {
    let number = number_of(unguarded(cell.trim()), DecimalMark::Unknown);
    if !number.is_ok_and(|number| number.parse::<f64>().is_ok()) {
        return DecimalMark::Unknown;
    }
    let marks: Vec<&str> = cell.matches(['.', ',']).collect();
    match marks[..] {
        [] => DecimalMark::Unknown,
        [.., ",", ","] => DecimalMark::Point,
        [.., ".", "."] | [.., ","] => DecimalMark::Comma,
        [..] => DecimalMark::Point,
    }
}

/// Normalises a number. Other text is returned unchanged, so that the field's own check reports the expected
/// type.
fn number_of(cell: &str, decimals: DecimalMark) -> Result<String, String> {
    let Some(last) = cell.rfind(['.', ',']) else {
        return Ok(without_groups(cell).unwrap_or_else(|| cell.to_owned()));
    };
    let (whole, mark, fraction) = (&cell[..last], &cell[last..=last], &cell[last + 1..]);
    if whole.contains(mark) {
        return Ok(without_groups(cell).unwrap_or_else(|| cell.to_owned()));
    }
    let is_decimal_mark = decimals == if mark == "," { DecimalMark::Comma } else { DecimalMark::Point };
    let may_be_grouped = !whole.contains(GROUP_MARKS) && without_groups(cell).is_some();
    if may_be_grouped && !is_decimal_mark {
        return Err(format!(
            "`{cell}` is ambiguous, because its `{mark}` may separate thousands or decimals: write \
             `{whole}{fraction}` or `{cell}0`"
        ));
    }
    Ok(format!("{}.{fraction}", without_groups(whole).unwrap_or_else(|| whole.to_owned())))
}

/// Removes the thousands separators from an integer. Returns `None` unless its digits are grouped in threes.
fn without_groups(text: &str) -> Option<String> {
    let groups: Vec<&str> = text.split(GROUP_MARKS).collect();
    let (first, others) = groups.split_first()?;
    let first = first.trim_start_matches(['-', '+']);
    let is_digits = |group: &str| group.bytes().all(|byte| byte.is_ascii_digit());
    let is_first_right = (1..=3).contains(&first.len()) && !first.starts_with('0') && is_digits(first);
    (is_first_right && others.iter().all(|group| group.len() == 3 && is_digits(group)))
        .then(|| groups.concat())
}

/// Returns a date, which a time may follow, in the form of ISO 8601. A space before the time stays, because a
/// class reads a time with `T` as an export's, and gives it no zone.
fn date_of(cell: &str) -> Result<String, String> {
    let (date, time) = cell.split_once(' ').unwrap_or((cell, ""));
    let parts: Vec<&str> = date.split(['.', '/', '-']).collect();
    let (year, month, day) = match parts[..] {
        _ if !parts.concat().bytes().all(|byte| byte.is_ascii_digit()) => return Ok(cell.to_owned()),
        [year, month, day] if year.len() == 4 => (year, month, day),
        [day, month, year] if year.len() == 4 && date.contains('.') => (year, month, day),
        [_, _, _] => {
            return Err(format!(
                "`{cell}` is ambiguous, because countries order its parts differently: write it like 2026-12-31"
            ));
        }
        _ => return Ok(cell.to_owned()),
    };
    let date = format!("{year}-{month:0>2}-{day:0>2}");
    let time = convert_twelve_hours(time).unwrap_or_else(|| time.to_owned());
    Ok(match time.split_once(':') {
        Some((hour, rest)) => format!("{date} {hour:0>2}:{rest}"),
        None if time.is_empty() => date,
        None => cell.to_owned(),
    })
}

/// Converts a time such as `05:30:00 PM`, which a spreadsheet saves in English, to `17:30:00`.
fn convert_twelve_hours(time: &str) -> Option<String> {
    let (clock, half) = time.split_once(' ')?;
    let (hour, rest) = clock.split_once(':')?;
    let hour = hour.parse::<u8>().ok().filter(|hour| (1..=12).contains(hour))? % 12;
    match half {
        "AM" => Some(format!("{hour:02}:{rest}")),
        "PM" => Some(format!("{}:{rest}", hour + 12)),
        _ => None,
    }
}

/// The word for `true` in other languages, because a spreadsheet saves a bool in the user's language.
const TRUE_WORDS: [&str; 5] = ["verdadero", "vero", "vrai", "waar", "wahr"];
const FALSE_WORDS: [&str; 4] = ["falsch", "falso", "faux", "onwaar"];
const GROUP_MARKS: [char; 7] = ['.', ',', ' ', '\'', '’', '\u{a0}', '\u{202f}'];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::DecimalMark::{Comma, Point, Unknown};
    use super::*;

    #[test]
    fn numbers_and_dates_are_read_as_spreadsheets_write_them() {
        for (cell, kind, decimals, expected) in [
            ("12,50", Kind::Decimal, Comma, "12.50"),
            ("12,50", Kind::Decimal, Point, "12.50"),
            ("1,234", Kind::Float, Comma, "1.234"),
            ("1.234", Kind::Float, Point, "1.234"),
            ("0.125", Kind::Float, Comma, "0.125"),
            ("-1.234,5", Kind::Float, Comma, "-1234.5"),
            ("1,234.5", Kind::Float, Unknown, "1234.5"),
            ("1.234.567", Kind::Int, Comma, "1234567"),
            ("1\u{a0}234", Kind::Int, Comma, "1234"),
            ("1,5E-07", Kind::Float, Comma, "1.5E-07"),
            ("1.2.3", Kind::Float, Point, "1.2.3"),
            ("1,234", Kind::Text, Point, "1,234"),
            ("3.2.2026", Kind::Date, Comma, "2026-02-03"),
            ("2026/2/3 7:05", Kind::Timestamp, Point, "2026-02-03 07:05"),
            ("3.2.2026 07:05:00", Kind::Timestamp, Comma, "2026-02-03 07:05:00"),
            ("2026-02-03T07:05:00+01:00", Kind::Timestamp, Point, "2026-02-03T07:05:00+01:00"),
            ("2026-02-03 5:30 PM", Kind::Timestamp, Point, "2026-02-03 17:30"),
            ("12:05:00 AM", Kind::Time, Point, "00:05:00"),
            ("12:00:00 PM", Kind::Time, Point, "12:00:00"),
            ("WAHR", Kind::Bool, Point, "true"),
        ] {
            assert_eq!(text_of(cell, &kind, decimals), Ok(Some(expected.to_owned())), "{cell}");
        }
    }

    #[test]
    fn an_ambiguous_cell_is_refused() {
        for (cell, kind, decimals) in [
            ("1.234", Kind::Float, Comma),
            ("1,234", Kind::Int, Point),
            ("12.000", Kind::Int, Point),
            ("12,000", Kind::Int, Comma),
            ("1,234", Kind::Float, Unknown),
            ("01/02/2026", Kind::Date, Point),
            ("01.02.26", Kind::Date, Comma),
        ] {
            assert!(text_of(cell, &kind, decimals).unwrap_err().contains("is ambiguous, because"), "{cell}");
        }
        assert!(id_of("1,23E+15").unwrap_err().contains("rounded"));
        assert_eq!(id_of(" 007 "), Ok("007"));
    }

    #[test]
    fn only_an_unambiguous_number_shows_a_decimal_mark() {
        for (decimals, cells) in [
            (Comma, ["0,35", "0,004", "-1.234,5", "1.000.000", "1,5E-07"]),
            (Point, ["0.35", "1234.567", "1,234.5", "1,000,000", " 1 234.567 "]),
            (Unknown, ["12", "1.250", "1,250", "1.2.3", "\"0.004\""]),
        ] {
            assert_eq!(cells.map(decimals_of), [decimals; 5], "{cells:?}");
        }
    }

    #[test]
    fn a_cell_with_any_separator_is_quoted() {
        let cells = ["a b", "a,b", "a;=1", "a\t=1", "a\"b", "a\rb"].map(quoted);
        assert_eq!(cells, ["a b", "\"a,b\"", "\"a;=1\"", "\"a\t=1\"", "\"a\"\"b\"", "\"a\rb\""]);
    }

    proptest! {
        #![proptest_config(crate::properties::seeded())]

        #[test]
        fn every_text_comes_back_and_none_is_a_formula(text in "['=+@ a1E\t-]{0,5}") {
            let cell = guarded(&text);
            prop_assert!(!cell.starts_with(['=', '@', '\t']));
            prop_assert!(!cell.starts_with(['+', '-']) || cell.parse::<f64>().is_ok());
            prop_assert_eq!(text_of(&cell, &Kind::Text, Point), Ok(Some(text.clone())));
            let id = guarded_id(&text);
            prop_assert_eq!(id_of(&id), Ok(&*text));
        }
    }
}
