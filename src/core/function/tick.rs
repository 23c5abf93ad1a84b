//! The [`Tick`] of a schedule, as a handler gets it.

use jiff::ZonedDateTime;
use jiff::fmt::temporal::Pieces;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use crate::function::{Context, FunctionError};
use crate::value::json::{JSON_TYPENAME, is_plain};
use crate::value::message::{Headers, Message};
use crate::value::{Address, TypedValue};

/// The header that distinguishes a schedule's tick from a record.
const SCHEDULE: &str = "schedule";

/// A tick of a schedule in `module.yaml`, for [`Handlers::on_tick`](crate::Handlers::on_tick).
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Tick {
    /// The schedule's name.
    pub schedule: String,
    /// When the tick was due, with the offset that the schedule's time zone had then. After a downtime that
    /// is earlier than [`Context::now`].
    pub time: ZonedDateTime,
    /// How many ticks just before this one were skipped, because the node was down.
    pub missed: u64,
}

/// A tick as the schedules send it.
#[derive(Serialize, Deserialize)]
struct Json {
    schedule: String,
    time: String,
    missed: u64,
}

impl Tick {
    #[doc(hidden)]
    pub fn read(message: &TypedValue) -> Result<Self, FunctionError> {
        let Json { schedule, time, missed } = serde_json::from_slice(message.bytes())?;
        let time = zoned(&time).ok_or_else(|| format!("the time `{time}` of a tick is malformed"))?;
        Ok(Self { schedule, time, missed })
    }

    /// The message that a schedule would send at `time`, for tests.
    #[doc(hidden)]
    pub fn message(target: Address, schedule: &str, time: &ZonedDateTime) -> Result<Message, FunctionError> {
        let time = time.timestamp().display_with_offset(time.offset()).to_string();
        let json = serde_json::to_vec(&Json { schedule: schedule.to_owned(), time, missed: 0 })?;
        let mut headers = Headers::new();
        headers.push(SCHEDULE, schedule.as_bytes());
        let argument = TypedValue::new(JSON_TYPENAME, json);
        Ok(Message { target, caller: None, argument, headers: Some(headers.into()) })
    }
}

fn zoned(text: &str) -> Option<ZonedDateTime> {
    let pieces = Pieces::parse(text).ok()?;
    let zone = TimeZone::fixed(pieces.to_numeric_offset()?);
    pieces.date().to_datetime(pieces.time()?).to_zoned_datetime(zone).ok()
}

/// Returns the name of the schedule, if the message is a tick.
pub(super) fn schedule_of<'a>(context: &Context<'a>, message: &TypedValue) -> Option<&'a str> {
    let schedule = context.headers()?.text(SCHEDULE)?;
    is_plain(&message.typename).then_some(schedule)
}
