//! Keeps the values that a spreadsheet has rounded from replacing the exact ones.
//!
//! | the field holds | the spreadsheet saves | the import |
//! |---|---|---|
//! | `8949020000012345678`, as a text or an integer | `8.94902E+018` | refuses the cell |
//! | `894902000000000123`, as a text or an integer | `894902000000000000` | refuses the cell |
//! | `100000000000`, as a text or an integer | `1E+11` | keeps what the field holds |
//! | `0.30000000000000004` | `0.3` | keeps what the field holds |
//! | `5.948084951086057e-10` | `5.95E-10` | keeps what the field holds |
//! | `0.30`, as a `Decimal` | `0.3` | keeps what the field holds |
//! | `2026-12-31T10:00:00.123456` | `2026-12-31T10:00:00.123` | keeps what the field holds |

use fogfun_advice::table::naive_time;
use fogfun_core::admin::objects::Kind;
use jiff::civil::DateTime;

/// Returns the text to import for a field of this kind, which holds `held`.
pub(super) fn unrounded<'a>(text: &'a str, held: Option<&'a str>, kind: &Kind) -> Result<&'a str, String> {
    let held = held.unwrap_or_default();
    let is_held = match kind {
        _ if text == held => true,
        Kind::Text | Kind::Int => match ScientificNotation::parse(text.trim()) {
            Some(number) if number.equals(held) => true,
            None if !is_rounded_integer(text, held) => false,
            _ => {
                return Err(format!(
                    "`{text}` looks like a long number that the spreadsheet has rounded: open that column as \
                     text, and fill it again. If the value is right, import it as JSON Lines"
                ));
            }
        },
        Kind::Decimal if is_without_trailing_zeros(text, held) => true,
        Kind::Float | Kind::Decimal | Kind::Timedelta | Kind::Union | Kind::Any => {
            is_rounded_number(text, held) || is_rounded_mantissa(text, held)
        }
        Kind::Timestamp => is_rounded_time(text, held, DATETIME_STEP_NS),
        Kind::Time => {
            is_rounded_time(&format!("2000-01-01T{text}"), &format!("2000-01-01T{held}"), TIME_STEP_NS)
        }
        _ => false,
    };
    Ok(if is_held { held } else { text })
}

/// A long number in the notation `8.94902E+018`.
struct ScientificNotation {
    /// The sign and the digits, without the decimal mark.
    digits: String,
    /// The length of the number when it is written out, with its sign.
    length: usize,
}

impl ScientificNotation {
    /// Requires a decimal mark or a `+`, because a text such as `12e345` is more likely hexadecimal.
    fn parse(text: &str) -> Option<Self> {
        let (mantissa, exponent) = text.split_once(['E', 'e'])?;
        let exponent: usize = exponent.parse().ok()?;
        let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, ""));
        let digits = format!("{whole}{fraction}");
        let is_number = text.contains(['.', ',', '+']) && digits.parse::<i128>().is_ok();
        let is_long = EXPONENTS.contains(&exponent);
        (is_number && is_long).then(|| Self { digits, length: whole.len() + exponent })
    }

    fn equals(&self, integer: &str) -> bool {
        integer.len() == self.length && integer.trim_end_matches('0') == self.digits.trim_end_matches('0')
    }
}

/// Whether `text` is the integer `held` with zeros in place of the digits that a spreadsheet cannot keep.
fn is_rounded_integer(text: &str, held: &str) -> bool {
    let (Ok(number), Ok(exact)) = (text.parse::<u128>(), held.parse::<u128>()) else { return false };
    let lost_digits = digits_in(held).saturating_sub(DIGITS_MAX);
    let step: u128 = std::iter::repeat_n(10, lost_digits).product();
    number != exact && number.is_multiple_of(step) && number.abs_diff(exact) < step
}

fn is_without_trailing_zeros(text: &str, held: &str) -> bool {
    held.contains('.') && !held.contains('E') && held.trim_end_matches('0').trim_end_matches('.') == text
}

fn is_rounded_number(text: &str, held: &str) -> bool {
    let (Ok(number), Ok(exact)) = (text.parse::<f64>(), held.parse::<f64>()) else { return false };
    let is_near = (number - exact).abs() <= exact.abs() * ROUNDING_ERROR_MAX;
    is_near && digits_in(text) <= DIGITS_MAX && digits_in(held) > DIGITS_MAX
}

/// A spreadsheet shows a number with an exponent with two decimals or more, and saves it as shown.
fn is_rounded_mantissa(text: &str, held: &str) -> bool {
    let Some((mantissa, _)) = text.split_once('E') else { return false };
    let Some((_, decimals)) = mantissa.split_once(['.', ',']) else { return false };
    let (Ok(number), Ok(exact)) = (text.replace(',', ".").parse::<f64>(), held.parse::<f64>()) else {
        return false;
    };
    if !(2..DIGITS_MAX).contains(&decimals.len()) {
        return false;
    }
    // A spreadsheet rounds a half away from zero, even if its binary fraction is slightly less than a half.
    let rounded = format!("{:.*e}", decimals.len(), exact * (1.0 + ROUNDING_ERROR_MAX));
    rounded.parse() == Ok(number)
}

/// Counts the digits of a number, without its leading zeros and its exponent.
fn digits_in(number: &str) -> usize {
    let mantissa = number.split(['E', 'e']).next().unwrap_or_default();
    mantissa.trim_start_matches(['-', '+', '0', '.']).bytes().filter(u8::is_ascii_digit).count()
}

/// A spreadsheet rounds only a time without an offset, and keeps any other as text.
fn is_rounded_time(text: &str, held: &str, step_ns: i32) -> bool {
    let (Some(time), Some(exact)) = (naive_time(text), naive_time(held)) else { return false };
    let is_whole = |time: DateTime| time.subsec_nanosecond() % step_ns == 0;
    is_whole(time) && !is_whole(exact) && time.duration_since(exact).as_nanos().abs() < i128::from(step_ns)
}

/// The exponents of a rounded serial number. Excel writes an integer of twelve digits with an exponent, and
/// no spreadsheet holds a number beyond 1E+308.
const EXPONENTS: std::ops::RangeInclusive<usize> = 11..=308;
/// The significant digits that LibreOffice saves (measured with version 7.4).
const DIGITS_MAX: usize = 15;
/// The largest relative change from rounding to [`DIGITS_MAX`] digits, with a margin for binary fractions.
const ROUNDING_ERROR_MAX: f64 = 6e-15;
/// LibreOffice saves milliseconds after a date, and otherwise hundredths of a second (measured).
const DATETIME_STEP_NS: i32 = 1_000_000;
const TIME_STEP_NS: i32 = 10_000_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rounded_serial_number_is_refused() {
        for kind in [Kind::Text, Kind::Int] {
            for text in ["8.94902E+018", "8,94902000001235E+018", "8.94902e18", "1E+11", "-1.5E+12"] {
                for held in [None, Some("8949020000012345678"), Some("1000000000000")] {
                    assert!(unrounded(text, held, &kind).unwrap_err().contains("has rounded"), "{text}");
                }
            }
        }
    }

    #[test]
    fn a_serial_number_that_has_lost_its_last_digits_is_refused() {
        let held = Some("894902000000000723");
        for kind in [Kind::Text, Kind::Int] {
            for text in ["894902000000000000", "894902000000001000"] {
                assert!(unrounded(text, held, &kind).unwrap_err().contains("has rounded"), "{text}");
            }
            for text in ["894902000000000724", "894902000000002000", "0"] {
                assert_eq!(unrounded(text, held, &kind), Ok(text));
            }
        }
        assert_eq!(unrounded("007", Some("7"), &Kind::Text), Ok("007"));
    }

    #[test]
    fn a_field_keeps_the_value_that_a_cell_only_rounds() {
        for (text, held, kind) in [
            ("8.94902E+018", "8.94902E+018", Kind::Text),
            ("8,94902E+018", "8949020000000000000", Kind::Text),
            ("-1.00E+11", "-100000000000", Kind::Int),
            ("0.3", "0.30000000000000004", Kind::Float),
            ("5.95E-10", "5.948084951086057e-10", Kind::Float),
            ("-1,13E-07", "-1.125e-7", Kind::Union),
            ("1.00E+21", "1E+21", Kind::Decimal),
            ("0.3", "0.30", Kind::Decimal),
            ("120", "120.00", Kind::Decimal),
            ("1.00000000000001", "1.0000000000000051", Kind::Float),
            ("-1.23456789012346E-05", "-0.00001234567890123456789", Kind::Decimal),
            ("2026-12-31T10:00:00,124", "2026-12-31T10:00:00.123656", Kind::Timestamp),
            ("2026-12-31T10:00:00", "2026-12-31T10:00:00.000400", Kind::Timestamp),
            ("17:30:00.12", "17:30:00.123456", Kind::Time),
        ] {
            assert_eq!(unrounded(text, Some(held), &kind), Ok(held));
        }
    }

    #[test]
    fn any_other_cell_replaces_the_value() {
        for (text, held, kind) in [
            ("1E+10", "5", Kind::Int),
            ("12e345", "5", Kind::Text),
            ("12e34", "5", Kind::Text),
            ("8.94902E+018", "5", Kind::Float),
            ("0.31", "0.30000000000000004", Kind::Float),
            ("0.30000000000000001", "0.30000000000000004", Kind::Decimal),
            ("5.94E-10", "5.948084951086057e-10", Kind::Float),
            ("6E-10", "5.948084951086057e-10", Kind::Float),
            ("0.30", "0.3", Kind::Decimal),
            ("12", "120", Kind::Decimal),
            ("12", "120.0", Kind::Decimal),
            ("1234567890123450", "1234567890123451", Kind::Decimal),
            ("2026-12-31T10:00:00", "2026-12-31T10:00:00.123456", Kind::Timestamp),
            ("2026-12-31T10:00:00.123+01:00", "2026-12-31T10:00:00.123456", Kind::Timestamp),
        ] {
            assert_eq!(unrounded(text, Some(held), &kind), Ok(text));
        }
    }
}
