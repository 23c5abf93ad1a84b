//! [`Windows`] aggregate the readings of an id over periods of time, using one state and one timer.
//!
//! ```text
//! reading ─► add ─► state ─► a message to the same address for each closed window ─► on_window
//!                     ▲
//!                   timer
//! ```
//!
//! Each id has its own event-time *clock*: the latest timestamp of its readings, but no later than the node's
//! time. A window closes when that clock reaches the window's end plus the lateness. While the id sends
//! nothing, a timer advances the clock at the speed of real time. So a backlog, or a device with a slow
//! clock, fills windows as live readings do.
//!
//! Two things advance an id's event-time clock only after a delay. If the id falls silent, that may be an
//! outage, so the timer first waits for a grace period, and for as long as the node reports an outage. If a
//! reading's timestamp jumps ahead, that may be an outlier, so the clock follows only when the next reading
//! confirms the jump.
//!
//! A closed window is sent as a message, so that a failure of its handler undoes neither readings nor other
//! windows. This file checks readings and makes the effects. `state` decides what closes, `calendar`
//! where windows begin, and `steps` keeps sliding windows cheap. `src/python/fogfun/_windows` follows the
//! same rules.

mod calendar;
mod open_window;
pub mod removals;
mod state;
pub mod steps;
mod summary;
mod weights;

use std::fmt;
use std::marker::PhantomData;
use std::time::Duration;

use calendar::{DAY_MS, WindowGrid};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use open_window::{Open, Weight};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;
use state::{AHEAD_MS_MAX, GRACE_MS, LinkState, STEPS_MAX, State, Timer, WAITED_MS};
use steps::{Step, step_name, with_step};
pub use summary::Summary;

use crate::admin::windows::{STATE_TYPENAME, is_away};
use crate::function::value::state_name;
use crate::function::{Context, FunctionError, PersistedValue};
use crate::state::key::CONNECTOR_TYPE;
use crate::support::DataFeature;
use crate::value::time_text::ParsedTime;
use crate::value::{TypedValue, Value as _, json};

/// The type name of the timers and closed windows that an id sends to itself.
pub const MESSAGE_TYPENAME: &str = "fogfun.types/windows-message";

/// The upper limit of a window's size, slide step and allowed lateness.
const DURATION_MS_MAX: i64 = 366 * DAY_MS;

/// The earliest valid time of a reading: the beginning of 2001. A clock that was never set shows 1970 or
/// 2000.
const TIME_MS_MIN: i64 = 978_307_200_000;

/// The remedies for a late reading.
const AFTER_SILENCE: &str = "a timer has closed it, so set `with_silence` above the device's longest pause, and \
    skip repeated readings";
const AFTER_READING: &str =
    "if uploads overlap, skip the readings that you have seen; else raise the lateness";
const KEEP_CALL: &str = "To keep the rest of the call, handle `WindowError::Late`, and retry the dead letter";
const AFTER_FORWARDING: &str = "another object has forwarded it, and in a backlog one sender can close the \
    windows before the others arrive. Use the recipe \"A total over several devices\" in \
    docs/guide/windows.md";

/// Aggregates the readings of each id in time windows. Like [`PersistedValue`], this handle holds no data.
///
/// The handler added with [`Handlers::on_window`](crate::Handlers::on_window) gets each window once, when it
/// closes. `A` is what a window holds: a [`Summary`] of numbers, or a serde type of your own for
/// [`reduce`](Self::reduce). `fogfun::reference_of_handlers` has the rules.
///
/// ```
/// # use fogfun_core as fogfun;
/// use std::time::Duration;
///
/// use fogfun::testing::Harness;
/// use fogfun::{Address, Context, FunctionError, Handlers, TypeName, Window, Windows};
///
/// const ROOM: TypeName = TypeName::from_static("home/room");
/// const MEANS: TypeName = TypeName::from_static("home/means");
/// const HOURS: Windows = Windows::tumbling("hours", Duration::from_secs(3600));
///
/// fn reading(context: &mut Context<'_>, celsius: f64) -> Result<(), FunctionError> {
///     Ok(HOURS.add(context, celsius)?)
/// }
///
/// fn report(context: &mut Context<'_>, hour: Window) -> Result<(), FunctionError> {
///     context.egress(&MEANS, hour.value.mean())
/// }
///
/// let mut harness = Harness::of(Handlers::new().on(reading).on_window(&HOURS, report));
/// let attic = Address::new(ROOM, "attic")?;
/// harness.invoke(&attic, 18.0)?;
/// harness.invoke(&attic, 21.0)?;
/// let effects = harness.advance_windows(Duration::from_secs(3600))?;
/// assert_eq!(effects.egress[0].value.get::<f64>()?, 19.5);
/// # Ok::<(), FunctionError>(())
/// ```
pub struct Windows<A = Summary> {
    name: &'static str,
    calendar: WindowGrid,
    lateness_ms: i64,
    silence_ms: i64,
    is_weighted: bool,
    holds: PhantomData<fn() -> A>,
}

/// A closed window. It has at least one reading.
#[derive(Clone, PartialEq, Debug)]
#[non_exhaustive]
pub struct Window<A = Summary> {
    /// When the window began, in the time zone of [`Context::now`].
    pub start: ZonedDateTime,
    /// When the window ended. A reading at this time belongs to the next window.
    pub end: ZonedDateTime,
    /// The aggregate of the window's readings.
    pub value: A,
    /// The mean over time, in which each reading counts until the next one. It is `None` unless the windows
    /// were [`weighted`](Windows::weighted) when they took their readings.
    pub weighted_mean: Option<f64>,
}

/// Why a reading was not added to its windows. If the handler returns this error with `?`, a late or unusable
/// reading becomes a dead letter without retries.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum WindowError {
    /// All of the reading's windows have closed. No window has changed.
    #[error("{0}")]
    Late(String),
    /// The reading's number is not finite, or its time is impossible. No window has changed.
    #[error("{0}")]
    Unusable(String),
    /// Reading or writing the state failed, or an effect failed. The handler must return this error.
    #[error(transparent)]
    Failed(#[from] FunctionError),
}

/// A message that windows send to their own address: either a closed window, or the timer that closes
/// windows.
#[derive(Serialize, Deserialize)]
struct Message<A> {
    windows: String,
    /// Whether the object's removal follows this closed window.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_last: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    closed: Option<Open<A>>,
    #[serde(rename = "due", skip_serializing_if = "Option::is_none")]
    due_ms: Option<i64>,
    /// Whether the node is to fire this timer at the end of the outage. The node expects this member last.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    awaits_link: bool,
}

impl<A> Windows<A> {
    /// Declares consecutive windows that do not overlap. They are stored in the state `name`.
    ///
    /// # Panics
    /// In the same cases as [`sliding`](Self::sliding) with a step equal to `size`.
    #[must_use]
    pub const fn tumbling(name: &'static str, size: Duration) -> Self {
        Self::sliding(name, size, size)
    }

    /// Declares windows of length `size`, of which one begins every `step`. They are stored in the state
    /// `name`.
    ///
    /// # Panics
    /// Unless the name has 1 to 64 bytes, and the size is 1 to 300 steps and at most 366 days. The step must
    /// be whole seconds that divide an hour, whole hours that divide a day, or whole days. In a `const` this
    /// fails at compile time.
    #[must_use]
    pub const fn sliding(name: &'static str, size: Duration, step: Duration) -> Self {
        // Only validates the name. A `const fn` cannot drop the result, and forgetting it leaks no memory.
        std::mem::forget(state_name(name));
        let calendar = WindowGrid::new(milliseconds(size), milliseconds(step));
        Self { name, calendar, lateness_ms: 0, silence_ms: GRACE_MS, is_weighted: false, holds: PhantomData }
            .with_lateness(Duration::ZERO)
    }

    /// Keeps each window open for `lateness` after its end.
    ///
    /// # Panics
    /// If the lateness is over 366 days, or size and lateness together span more than 300 steps. In a `const`
    /// this fails at compile time.
    #[must_use]
    pub const fn with_lateness(self, lateness: Duration) -> Self {
        let lateness_ms = milliseconds(lateness);
        assert!(
            self.calendar.size_ms() + lateness_ms <= STEPS_MAX * self.calendar.step_ms(),
            "size and lateness together may span at most 300 steps; use a longer step"
        );
        Self { lateness_ms, ..self }
    }

    /// Sets how long a device that sends timestamps may be silent before a timer starts to close its windows.
    /// The default is two minutes. Later readings still close a window at once, but a single one that jumps
    /// ahead by more than a step waits for a second.
    ///
    /// # Panics
    /// If the silence is over 366 days. In a `const` this fails at compile time.
    #[must_use]
    pub const fn with_silence(self, silence: Duration) -> Self {
        Self { silence_ms: milliseconds(silence), ..self }
    }

    /// Shifts the start of the windows by `offset` in local time. With 6 hours, windows of 8 hours begin at
    /// 06:00, 14:00 and 22:00, and windows of a day at 06:00.
    ///
    /// # Panics
    /// Unless the offset is whole seconds, and at most 366 days. In a `const` this fails at compile time.
    #[must_use]
    pub const fn with_offset(self, offset: Duration) -> Self {
        Self { calendar: self.calendar.shifted(milliseconds(offset)), ..self }
    }

    #[doc(hidden)]
    pub fn name(&self) -> &'static str {
        self.name
    }

    #[doc(hidden)]
    pub fn size_ms(&self) -> i64 {
        self.calendar.size_ms()
    }
}

impl Windows<Summary> {
    /// Gives each window a [`weighted_mean`](Window::weighted_mean), for devices that report on change.
    #[must_use]
    pub const fn weighted(self) -> Self {
        Self { is_weighted: true, ..self }
    }

    /// Adds a reading to each window that contains the time at which the call's record arrived at the node.
    /// Without a record, or if one of those windows has closed, it uses the time of this call.
    ///
    /// # Errors
    /// As [`add_at`](Self::add_at). The reading is late only if the node's clock was set back.
    pub fn add(&self, context: &mut Context<'_>, number: f64) -> Result<(), WindowError> {
        self.count_number(context, None, number)
    }

    /// Adds a reading to each window that contains `time`, at which the device measured it, and has not
    /// closed.
    ///
    /// # Errors
    /// If the reading is late, or the number or its window's sum is not finite. If the time is before 2001,
    /// or ahead of the node's by more than a day or 300 steps.
    pub fn add_at(
        &self,
        context: &mut Context<'_>,
        time: impl Into<Timestamp>,
        number: f64,
    ) -> Result<(), WindowError> {
        self.count_number(context, Some(time.into()), number)
    }

    fn count_number(
        &self,
        context: &mut Context<'_>,
        time: Option<Timestamp>,
        number: f64,
    ) -> Result<(), WindowError> {
        let suits_step = !self.is_weighted && number.abs() < steps::NUMBER_MAX;
        if suits_step && self.count_in_step(context, time, number)? {
            return Ok(());
        }

        let held = self.is_weighted.then_some(number);
        self.count(context, time, held, |summary, time_ms| Summary::with(summary, number, time_ms))
    }

    /// Returns whether the reading could be added to a [step](steps).
    fn count_in_step(
        &self,
        context: &mut Context<'_>,
        time: Option<Timestamp>,
        number: f64,
    ) -> Result<bool, WindowError> {
        let slides = self.calendar.size_ms() > self.calendar.step_ms();
        if !slides || !context.node_has(DataFeature::WindowSteps) {
            return Ok(false);
        }
        let Some(name) = step_name(self.name) else { return Ok(false) };
        let Some(mut step) = self.step(context, &name, time)? else { return Ok(false) };

        let time_ms = self.reading_time_ms(context, &step.head, time)?;
        if !step.span().contains(&time_ms) || step.head.may_close(time_ms, self.lateness_ms) {
            return Ok(false);
        }

        let waiting = step.head.timer();
        step.value = Some(Summary::with(step.value, number, time_ms)?);
        self.move_clock(context, &mut step.head, time, time_ms);
        context.store(&name, Some(TypedValue::new(STATE_TYPENAME, json::encode(STATE_TYPENAME, &step))))?;
        set_timer(self.name, context, step.head.timer().filter(|timer| Some(*timer) != waiting))?;
        Ok(true)
    }

    /// Returns the step that is stored as `name`, or else a new one for a reading at `time`.
    fn step(
        &self,
        context: &mut Context<'_>,
        name: &SmolStr,
        time: Option<Timestamp>,
    ) -> Result<Option<Step>, WindowError> {
        let base_bytes = context.stored(&SmolStr::new_static(self.name), |stored| stored.value.len())?;
        let Some(base_bytes) = base_bytes else { return Ok(None) };
        if let Some(step) = context.stored(name, |stored| Step::decode(&stored.value, base_bytes))? {
            let now = context.now();
            return Ok(step.filter(|it| it.grid == self.calendar.fingerprint(it.span.0, now.time_zone())));
        }

        let state = self.load(context)?;
        let time_ms = self.reading_time_ms(context, &state, time)?;
        Ok(state.begin_step(time_ms, self.calendar, context.now().time_zone(), base_bytes))
    }
}

impl<A: Serialize + DeserializeOwned + Default> Windows<A> {
    /// Applies `change` to each window that contains the reading's arrival, as for [`add`](Windows::add). A
    /// new window starts with `A::default()`.
    ///
    /// # Errors
    /// As [`reduce_at`](Self::reduce_at). The reading is late only if the node's clock was set back.
    pub fn reduce(&self, context: &mut Context<'_>, change: impl Fn(&mut A)) -> Result<(), WindowError> {
        self.count(context, None, None, |value, _| Ok(changed(value, &change)))
    }

    /// Applies `change` to each window that contains `time`. A new window starts with `A::default()`.
    ///
    /// # Errors
    /// If the reading is late, or the open windows together exceed 256 KiB. If the time is before 2001, or
    /// ahead of the node's by more than a day or 300 steps.
    pub fn reduce_at(
        &self,
        context: &mut Context<'_>,
        time: impl Into<Timestamp>,
        change: impl Fn(&mut A),
    ) -> Result<(), WindowError> {
        self.count(context, Some(time.into()), None, |value, _| Ok(changed(value, &change)))
    }
}

impl<A: Serialize + DeserializeOwned> Windows<A> {
    /// Parses a timestamp that a device has sent as text, for [`add_at`](Windows::add_at) or
    /// [`reduce_at`](Windows::reduce_at).
    ///
    /// A time without an offset is interpreted in the zone of [`Context::now`]. In the hour that repeats at
    /// the end of summer time, it means the occurrence that is nearer to the id's latest reading.
    ///
    /// # Errors
    /// If the text is neither ISO 8601 nor Unix seconds.
    pub fn parse_time(&self, context: &mut Context<'_>, text: &str) -> Result<Timestamp, WindowError> {
        let unusable =
            || WindowError::Unusable(format!("the time `{text:.60}` is neither ISO text nor Unix seconds"));
        match ParsedTime::parse(text).ok_or_else(unusable)? {
            ParsedTime::Exact { unix_ns } => Timestamp::from_nanosecond(unix_ns).map_err(|_| unusable()),
            ParsedTime::Local(local) => {
                let now = context.now();
                let occurrences = || now.time_zone().to_ambiguous_timestamp(local);
                let first = occurrences().compatible().map_err(|_| unusable())?;
                let last = occurrences().later().map_err(|_| unusable())?;
                let state = self.load(context)?;
                Ok(state.nearer_occurrence(first, last, now.timestamp().as_millisecond()))
            }
        }
    }

    /// Adds a reading: replaces the value of each window that contains `time` with the result of `update`,
    /// which gets the old value and the reading's time. `held` is the number for the time-weighted mean, if
    /// there is one.
    fn count(
        &self,
        context: &mut Context<'_>,
        time: Option<Timestamp>,
        held: Option<f64>,
        update: impl Fn(Option<A>, i64) -> Result<A, WindowError>,
    ) -> Result<(), WindowError> {
        let mut state = self.load(context)?;
        let now = context.now();
        let zone = now.time_zone();
        let time_ms = self.reading_time_ms(context, &state, time)?;

        let mut spans = self.calendar.spans_at(time_ms, zone);
        let closed = spans.extract_if(.., |span| span.end <= state.closed_until_ms()).last();
        if let Some(closed) = closed.filter(|_| spans.is_empty()) {
            let is_after_silence = time.is_some() && state.has_run_on(self.calendar.step_ms());
            let remedy = match (is_after_silence, is_forwarded(context)) {
                (true, true) => &format!("{AFTER_SILENCE}; {AFTER_FORWARDING}"),
                (true, false) => AFTER_SILENCE,
                (false, true) => AFTER_FORWARDING,
                (false, false) => AFTER_READING,
            };
            return Err(WindowError::Late(format!(
                "the reading of {} is late, and no retry can count it: `{}` has closed the window \
                 that ends at {}; {remedy}. {KEEP_CALL}",
                text(time_ms, zone),
                self.name,
                text(closed.end, zone)
            )));
        }

        state = state.with_reading(spans, time_ms, |value| update(value, time_ms))?;
        state.hold(held, time_ms);

        let waiting = state.timer();
        let closed = self.move_clock(context, &mut state, time, time_ms);
        Ok(apply(self.name, context, state, closed, waiting)?)
    }

    fn reading_time_ms<B>(
        &self,
        context: &Context<'_>,
        state: &State<B>,
        time: Option<Timestamp>,
    ) -> Result<i64, WindowError> {
        let now = context.now();
        let time_ms = time.map_or_else(|| self.arrival_time_ms(context, state), Timestamp::as_millisecond);
        self.check_time(time_ms, now.timestamp().as_millisecond(), now.time_zone())?;
        Ok(time_ms)
    }

    /// Advances the id's clock after a reading, and returns the windows that this closes.
    fn move_clock<B>(
        &self,
        context: &Context<'_>,
        state: &mut State<B>,
        time: Option<Timestamp>,
        time_ms: i64,
    ) -> Vec<Open<B>> {
        let now_ms = context.now().timestamp().as_millisecond();
        // An arrival is no outlier, however long its record has waited.
        let seen_ms = if time.is_some() { time_ms.min(now_ms) } else { now_ms };
        let believed_ms = state.believed_time_ms(seen_ms, self.calendar.step_ms(), now_ms);
        // A window that closed now could arrive behind the removal.
        let clock_ms = if context.is_last_window { state.clock_ms() } else { time_ms.min(believed_ms) };
        // The timer waits for delayed readings only if they have timestamps. A reading without one is counted
        // at its arrival, so it could not enter an earlier window anyway.
        let grace_ms = if time.is_some() { self.silence_ms } else { 0 };
        state.advance(clock_ms, self.lateness_ms, now_ms + grace_ms)
    }

    /// The time of a reading without a timestamp. Such a reading is never late because its record has waited.
    fn arrival_time_ms<B>(&self, context: &Context<'_>, state: &State<B>) -> i64 {
        let now = context.now();
        let now_ms = now.timestamp().as_millisecond();
        // A tick's handler measures when it runs.
        let record = context.headers().filter(|headers| headers.bytes("schedule").is_none());
        let arrival_ms = record.and_then(|headers| i64::try_from(headers.time_ms()?).ok());

        if let Some(arrival_ms) = arrival_ms
            && (TIME_MS_MIN..now_ms - WAITED_MS).contains(&arrival_ms)
            && state.clock_ms() <= now_ms
        {
            let spans = self.calendar.spans_at(arrival_ms, now.time_zone());
            if spans.iter().all(|span| span.end > state.closed_until_ms()) {
                return arrival_ms.max(state.clock_ms());
            }
        }
        state.call_time_ms(now_ms)
    }

    fn check_time(&self, time_ms: i64, now_ms: i64, zone: &TimeZone) -> Result<(), WindowError> {
        let steps_ms = STEPS_MAX * self.calendar.step_ms();
        let mistake = if time_ms < TIME_MS_MIN {
            "is before 2001; set the clock that it comes from, or check its unit".to_owned()
        } else if time_ms > now_ms + AHEAD_MS_MAX.min(steps_ms) {
            let limit = if steps_ms < AHEAD_MS_MAX { format!("{STEPS_MAX} steps") } else { "a day".into() };
            let now = text(now_ms, zone);
            format!("is more than {limit} ahead of the node's, {now}; correct the wrong clock")
        } else {
            return Ok(());
        };
        Err(WindowError::Unusable(format!("the time {} {mistake}", text(time_ms, zone))))
    }

    /// Handles a message that these windows have sent to their own address. Returns the closed window that it
    /// carries, or `None` if it is the timer.
    #[doc(hidden)]
    pub fn handle(
        &self,
        context: &mut Context<'_>,
        message: &TypedValue,
    ) -> Result<Option<Window<A>>, FunctionError> {
        let message: Message<A> = serde_json::from_slice(message.bytes())?;
        let now = context.now();
        if let Some(Open { start_ms, end_ms, value, weight }) = message.closed {
            context.is_last_window = message.is_last;
            let start = Timestamp::from_millisecond(start_ms)?.to_zoned_datetime(now.time_zone().clone());
            let end = Timestamp::from_millisecond(end_ms)?.to_zoned_datetime(now.time_zone().clone());
            return Ok(Some(Window { start, end, value, weighted_mean: weight.map(Weight::mean) }));
        }
        let mut state = self.load(context)?;
        if let Some(timer) = state.timer().filter(|timer| Some(timer.due_ms) == message.due_ms) {
            let link = if is_away(context.headers()) { LinkState::Away } else { LinkState::Reached };
            let now_ms = now.timestamp().as_millisecond();
            let closed = state.on_timer(timer, link, self.lateness_ms, self.silence_ms, now_ms);
            apply(self.name, context, state, closed, None)?;
        }
        Ok(None)
    }

    /// Returns the state of the open windows, with the readings of its step.
    fn load(&self, context: &mut Context<'_>) -> Result<State<A>, FunctionError> {
        if let Some(name) = step_name(self.name)
            && let Some(step) = context.stored(&name, |stored| stored.value.clone())?
            && let Some(Some(joined)) =
                context.stored(&SmolStr::new_static(self.name), |stored| with_step(&stored.value, &step))?
        {
            return Ok(State::decode(&joined)?);
        }
        PersistedValue::new(self.name).get_or_default(context)
    }
}

// Implemented by hand, because deriving these traits would require `A` to implement them.
impl<A> Clone for Windows<A> {
    fn clone(&self) -> Self {
        Self { holds: PhantomData, ..*self }
    }
}

impl<A> fmt::Debug for Windows<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Windows")
            .field("name", &self.name)
            .field("calendar", &self.calendar)
            .field("lateness_ms", &self.lateness_ms)
            .field("silence_ms", &self.silence_ms)
            .field("is_weighted", &self.is_weighted)
            .finish()
    }
}

impl From<WindowError> for FunctionError {
    fn from(error: WindowError) -> Self {
        match error {
            WindowError::Late(text) | WindowError::Unusable(text) => Self::terminal(text),
            WindowError::Failed(error) => error,
        }
    }
}

/// Returns the name of the `Windows` that sent a message of the type [`MESSAGE_TYPENAME`].
pub fn sender_of(message: &TypedValue) -> Result<String, FunctionError> {
    Ok(serde_json::from_slice::<Message<serde::de::IgnoredAny>>(message.bytes())?.windows)
}

/// Stores the state, and sends each closed window to this address as a message. Sets the timer for the
/// next window, unless the `waiting` timer is still right.
fn apply<A: Serialize + DeserializeOwned>(
    name: &'static str,
    context: &mut Context<'_>,
    state: State<A>,
    closed: Vec<Open<A>>,
    waiting: Option<Timer>,
) -> Result<(), FunctionError> {
    let new_timer = state.timer().filter(|timer| Some(*timer) != waiting);
    PersistedValue::<State<A>>::new(name).set(context, state)?;
    if let Some(step) = step_name(name)
        && context.stored(&step, |_| ())?.is_some()
    {
        context.store(&step, None)?;
    }

    let address = context.self_address();
    for window in closed {
        context.send(address.clone(), encode(&Message { closed: Some(window), ..Message::new(name) }))?;
    }

    set_timer(name, context, new_timer)
}

fn set_timer(name: &str, context: &mut Context<'_>, timer: Option<Timer>) -> Result<(), FunctionError> {
    let Some(Timer { due_ms, awaits_link, .. }) = timer else { return Ok(()) };
    let address = context.self_address();
    let timer = encode(&Message::<()> { due_ms: Some(due_ms), awaits_link, ..Message::new(name) });
    if due_ms <= context.now().timestamp().as_millisecond() {
        // A message follows the waiting records as a timer does, but precedes the other overdue timers.
        return context.send(address.clone(), timer);
    }

    // The timer's token must identify the function type, because all function types with one id share their
    // tokens. It contains a hash of the type, whose name may be too long.
    let function = crc32c::crc32c(address.function_type().as_str().as_bytes());
    let token = format!("windows-{name}-{function:08x}");
    context.send_at_with_token(Timestamp::from_millisecond(due_ms)?, address.clone(), timer, &token)?;
    context.drop_repeated_timer_changes();
    Ok(())
}

impl<A> Message<A> {
    fn new(name: &str) -> Self {
        Self { windows: name.to_owned(), is_last: false, closed: None, due_ms: None, awaits_link: false }
    }
}

fn encode(message: &impl Serialize) -> TypedValue {
    TypedValue::new(MESSAGE_TYPENAME, json::encode(MESSAGE_TYPENAME, message))
}

/// Whether another object has sent the message. An HTTP client has the namespace of the connectors.
fn is_forwarded(context: &Context<'_>) -> bool {
    context.caller().is_some_and(|caller| {
        caller != context.self_address() && caller.function_type().namespace() != CONNECTOR_TYPE.namespace()
    })
}

fn changed<A: Default>(value: Option<A>, change: impl Fn(&mut A)) -> A {
    let mut value = value.unwrap_or_default();
    change(&mut value);
    value
}

#[expect(clippy::cast_possible_truncation, reason = "the assertion bounds the duration")]
const fn milliseconds(duration: Duration) -> i64 {
    assert!(duration.as_millis() <= DURATION_MS_MAX as u128, "a window's durations must be at most 366 days");
    duration.as_millis() as i64
}

fn text(time_ms: i64, zone: &TimeZone) -> String {
    let time = Timestamp::from_millisecond(time_ms).unwrap_or(Timestamp::MAX);
    time.display_with_offset(zone.to_offset(time)).to_string()
}

#[cfg(test)]
mod tests;
