//! The order of values in lists and in the page's tables.

use std::cmp::{Ordering, Reverse};

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, SpanRelativeTo, Timestamp};
use serde_json::Value;
use smol_str::{SmolStr, ToSmolStr};

use crate::admin::objects::Kind;

/// A value as its declared type compares it. Two keys are equal exactly if their values are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SortKey {
    /// A number or a time. A text that spells a number sorts here too, and keeps its spelling.
    Number(ExactNumber, NaturalText),
    Text(NaturalText),
    /// A bool or a structure, as JSON with sorted keys and without white space.
    Json(String),
    /// `None` or NaN.
    None,
}

impl SortKey {
    pub fn from_text(text: &str) -> Self {
        match ExactNumber::parse(text) {
            Some(number) => Self::Number(number, NaturalText(text.into())),
            None => Self::Text(NaturalText(text.into())),
        }
    }

    /// Reads JSON, or a float's `inf` or `NaN`. Returns `None` if the value is not of this kind. A time
    /// without an offset is meant in `zone`.
    pub fn new(kind: &Kind, json: &str, zone: &TimeZone) -> Option<Self> {
        match json.as_bytes().first()? {
            b'n' | b'N' => Some(Self::None),
            b'"' => Self::from_string(kind, &serde_json::from_str::<SmolStr>(json).ok()?, zone),
            b't' | b'f' => (*kind == Kind::Bool || takes_any(kind)).then(|| Self::Json(json.to_owned())),
            b'[' | b'{' => Self::from_structure(kind, serde_json::from_str(json).ok()?),
            _ if is_number(kind) || takes_any(kind) => Self::from_number(json),
            _ => None,
        }
    }

    fn from_number(text: &str) -> Option<Self> {
        let number = match text {
            "NaN" => return Some(Self::None),
            "inf" | "Infinity" => ExactNumber::Positive(Magnitude::INFINITE),
            "-inf" | "-Infinity" => ExactNumber::Negative(Reverse(Magnitude::INFINITE)),
            _ => ExactNumber::parse(text)?,
        };
        Some(Self::Number(number, NaturalText::default()))
    }

    fn from_string(kind: &Kind, text: &str, zone: &TimeZone) -> Option<Self> {
        let since_zero = match kind {
            Kind::Decimal => return Self::from_number(text),
            Kind::Timestamp | Kind::CivilDateTime => instant_of(text, zone)?.as_duration(),
            Kind::Date => text.parse::<Date>().ok()?.duration_since(Date::ZERO),
            Kind::Time => text.parse::<Time>().ok()?.duration_since(Time::MIN),
            Kind::Span => duration_of(text)?,
            Kind::Bool | Kind::List | Kind::Set | Kind::Map | Kind::Tuple | Kind::Struct => return None,
            _ if is_number(kind) => return None,
            _ => return Some(Self::from_text(text)),
        };
        Self::from_number(&since_zero.as_nanos().to_smolstr())
    }

    fn from_structure(kind: &Kind, mut value: Value) -> Option<Self> {
        match (kind, &mut value) {
            (Kind::Set, Value::Array(elements)) => elements.sort_by_cached_key(Value::to_string),
            (Kind::List | Kind::Tuple, Value::Array(_)) | (Kind::Map | Kind::Struct, Value::Object(_)) => {}
            _ if takes_any(kind) => {}
            _ => return None,
        }
        Some(Self::Json(value.to_string()))
    }

    /// About the bytes that the key has on the heap.
    pub(super) fn text_bytes(&self) -> usize {
        match self {
            Self::Number(_, NaturalText(text)) | Self::Text(NaturalText(text)) => text.len(),
            Self::Json(json) => json.len(),
            Self::None => 0,
        }
    }
}

fn is_number(kind: &Kind) -> bool {
    kind.integer_range().is_some()
        || matches!(kind, Kind::Float | Kind::F32 | Kind::Decimal | Kind::Timedelta)
}

/// Whether a kind does not say which type of JSON its values have.
fn takes_any(kind: &Kind) -> bool {
    matches!(
        kind,
        Kind::Undeclared
            | Kind::Any
            | Kind::Optional
            | Kind::Union
            | Kind::Choice
            | Kind::Enum
            | Kind::Other(_)
    )
}

fn instant_of(text: &str, zone: &TimeZone) -> Option<Timestamp> {
    text.parse().ok().or_else(|| zone.to_timestamp(text.parse::<DateTime>().ok()?).ok())
}

fn duration_of(text: &str) -> Option<SignedDuration> {
    text.parse::<Span>().ok()?.to_duration(SpanRelativeTo::days_are_24_hours()).ok()
}

/// A decimal number with any number of digits, since a float cannot tell all integers or decimals apart.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ExactNumber {
    Negative(Reverse<Magnitude>),
    Zero,
    Positive(Magnitude),
}

/// The number `0.DIGITS` times ten to the `exponent`. Neither the first nor the last digit is a zero.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Magnitude {
    exponent: i64,
    digits: SmolStr,
}

impl Magnitude {
    const INFINITE: Self = Self { exponent: i64::MAX, digits: SmolStr::new_static("1") };
}

impl ExactNumber {
    fn parse(text: &str) -> Option<Self> {
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let digits = || whole.chars().chain(fraction.chars());
        if digits().next().is_none() || !digits().all(|digit| digit.is_ascii_digit()) {
            return None;
        }

        let exponent = i64::from(exponent.parse::<i32>().ok()?) - i64::try_from(fraction.len()).ok()?;
        let significant: SmolStr = digits().skip_while(|digit| *digit == '0').collect();
        if significant.is_empty() {
            return Some(Self::Zero);
        }

        let magnitude = Magnitude {
            exponent: exponent + i64::try_from(significant.len()).ok()?,
            digits: significant.trim_end_matches('0').into(),
        };
        Some(if text.starts_with('-') {
            Self::Negative(Reverse(magnitude))
        } else {
            Self::Positive(magnitude)
        })
    }
}

/// A text in the order that people expect: `m2` precedes `M10`. Texts that tie are ordered by their bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NaturalText(SmolStr);

impl NaturalText {
    /// Splits the text into runs of digits, and runs of other bytes.
    fn runs(&self) -> impl Iterator<Item = &[u8]> {
        self.0.as_bytes().chunk_by(|one, other| one.is_ascii_digit() == other.is_ascii_digit())
    }
}

impl Ord for NaturalText {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_run = self.runs().zip(other.runs()).map(compare_runs).find(|order| order.is_ne());
        by_run.unwrap_or_else(|| self.0.len().cmp(&other.0.len()).then_with(|| self.0.cmp(&other.0)))
    }
}

impl PartialOrd for NaturalText {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// A shorter run of digits precedes a longer one, and both precede any other run.
fn compare_runs((one, other): (&[u8], &[u8])) -> Ordering {
    let rank = |run: &[u8]| if run[0].is_ascii_digit() { run.len() } else { usize::MAX };
    let lower_case = u8::to_ascii_lowercase;
    rank(one).cmp(&rank(other)).then_with(|| one.iter().map(lower_case).cmp(other.iter().map(lower_case)))
}
