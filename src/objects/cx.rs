//! [`Cx`]: what a method can do beside changing its fields.

use std::marker::PhantomData;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::value::Builtin;
use fogfun_core::{Context, FunctionError, Headers, TypedValue};
use jiff::Timestamp;
use serde::Serialize;

use crate::Result;
use crate::call::{Call, CallMessage, Reply, StoredCall, Then};
use crate::egress::Egresses;
use crate::encoding::json_value;
use crate::outputs::FilledOutput;
use crate::questions::{self, Ask, Part, Question, ReplyTo};

/// The context of a method of the object `F`.
///
/// Its effects take place together with the changes of the fields, exactly once. If an effect is impossible,
/// such as a value that is too large, the call fails when the method has returned. So none needs a `?`.
///
/// It dereferences to the [`Context`], so `cx.now()` and `cx.headers()` work, and windows and tables take
/// `cx` as their context.
pub struct Cx<'a, 'c, F> {
    pub(crate) effects: UntypedContext<'a, 'c>,
    object: PhantomData<fn() -> F>,
}

/// The part of a [`Cx`] that is not generic over the object's type, so that its code is compiled only once.
pub(crate) struct UntypedContext<'a, 'c> {
    pub(crate) context: &'a mut Context<'c>,
    pub(crate) egresses: &'a Egresses,
    pub(crate) message: &'a TypedValue,
    /// Holds the JSON of one value at a time.
    pub(crate) buffer: &'a mut Vec<u8>,
    /// Where the method's result goes. `None` after `ask_and_reply`, whose continuation replies instead.
    pub(crate) reply: Option<ReplyTo>,
    /// The error of the first effect that has failed.
    pub(crate) fault: Option<FunctionError>,
    pub(crate) is_forgotten: bool,
}

impl<'a, 'c, F> Cx<'a, 'c, F> {
    pub(crate) fn new(effects: UntypedContext<'a, 'c>) -> Self {
        Self { effects, object: PhantomData }
    }

    /// The id of this object.
    #[must_use]
    pub fn id(&self) -> &'c str {
        self.effects.context.self_address().id()
    }

    /// The bytes of the record or of the request's body, for a method that has no parameter for the payload.
    /// A form arrives as a JSON object.
    #[must_use]
    pub fn payload(&self) -> &'a [u8] {
        let message = self.effects.message;
        match Builtin::decode(&message.typename, message.bytes()) {
            Some(Ok(Builtin::Text(text))) => text.as_bytes(),
            _ => message.bytes(),
        }
    }

    /// Whether the record waited outside the node during a downtime, as at the broker, and so may be old.
    /// It is false for a message, a timer or a tick.
    #[must_use]
    pub fn is_queued(&self) -> bool {
        self.effects.context.headers().is_some_and(Headers::is_queued)
    }

    /// Whether the record [is queued](Self::is_queued), or the time at which the node took it differs from
    /// now by more than `age`. It is false for a message or a timer.
    #[must_use]
    pub fn is_older_than(&self, age: Duration) -> bool {
        let now_ms = self.now().timestamp().as_millisecond().unsigned_abs();
        let taken_ms = self.effects.context.headers().and_then(Headers::time_ms);
        self.is_queued() || taken_ms.is_some_and(|ms| Duration::from_millis(ms.abs_diff(now_ms)) > age)
    }

    /// The user that a proxy has named for this HTTP request. It is `None` if there is none, and for any
    /// other record or message.
    #[must_use]
    pub fn user(&self) -> Option<&str> {
        self.effects.context.headers()?.user()
    }

    /// Sends a message, and drops what its method returns. Messages to one object keep their order.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Lamp { percent: u8 }
    /// # #[function("home/lamp")]
    /// # impl Lamp { fn dim(&mut self, percent: u8) { self.percent = percent } }
    /// # #[derive(Default, State)]
    /// # struct Door {}
    /// # #[function("home/door")]
    /// # impl Door {
    /// #[on("door/{id}/opened")]
    /// fn opened(&self, cx: &mut Cx<Self>) {
    ///     cx.send(Lamp::of("hall").dim(80));
    /// }
    /// # }
    /// ```
    pub fn send<R>(&mut self, call: Call<R>) {
        let sent = call.into_message().and_then(|message| self.effects.send(message));
        self.effects.note(sent);
    }

    /// Sets a timer. It replaces this object's timer with the same target, method and [key](Call::key).
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Door { warnings: u32 }
    /// # #[function("home/door")]
    /// # impl Door {
    /// #[on("door/{id}/opened")]
    /// fn opened(&self, cx: &mut Cx<Self>) {
    ///     cx.after(Duration::from_secs(10), cx.me().still_open());
    /// }
    ///
    /// fn still_open(&mut self) {
    ///     self.warnings += 1;
    /// }
    /// # }
    /// ```
    pub fn after<R>(&mut self, delay: Duration, call: Call<R>) {
        let set = call.into_message().and_then(|message| self.effects.set_timer(delay, message));
        self.effects.note(set);
    }

    /// Sets a timer for `time`, as [`after`](Self::after) does. If that has passed, it fires at once.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Door {}
    /// # #[function("home/door")]
    /// # impl Door {
    /// # fn lock(&self) {}
    /// #[on("door/{id}/lock-at")]
    /// fn lock_at(&self, cx: &mut Cx<Self>, time: jiff::Timestamp) {
    ///     cx.at(time, cx.me().lock());
    /// }
    /// # }
    /// ```
    pub fn at<R>(&mut self, time: impl Into<Timestamp>, call: Call<R>) {
        let delay = self.now().timestamp().duration_until(time.into());
        self.after(delay.try_into().unwrap_or(Duration::ZERO), call);
    }

    /// Cancels this object's timer with the same target, method and [key](Call::key), if it has one. The
    /// arguments play no part.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Door {}
    /// # #[function("home/door")]
    /// # impl Door {
    /// # fn still_open(&self) {}
    /// #[on("door/{id}/closed")]
    /// fn closed(&self, cx: &mut Cx<Self>) {
    ///     cx.cancel(cx.me().still_open());
    /// }
    /// # }
    /// ```
    pub fn cancel<R>(&mut self, call: Call<R>) {
        let cancelled = call.into_message().and_then(|message| self.effects.cancel_timer(&message));
        self.effects.note(cancelled);
    }

    /// Sends a value to an [`Output`](crate::Output), once this call is committed.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Door {}
    /// # #[function("home/door")]
    /// # impl Door {
    /// const ALERT: Output<String> = Output::new("alert/{id}").retain();
    ///
    /// fn still_open(&self, cx: &mut Cx<Self>) {
    ///     cx.publish(Self::ALERT, "still open");
    /// }
    /// # }
    /// ```
    pub fn publish<T: Serialize>(&mut self, output: impl Into<FilledOutput<T>>, value: impl Into<T>) {
        let FilledOutput { destination, placeholders, .. } = output.into();
        let UntypedContext { context, egresses, buffer, .. } = &mut self.effects;
        buffer.clear();
        let published =
            serde_json::to_writer(&mut **buffer, &value.into()).map_err(Into::into).and_then(|()| {
                let egress = egresses.find(&destination)?;
                context.egress(&egress.id, egress.value(context.self_address().id(), buffer, &placeholders)?)
            });
        self.effects.note(published);
    }

    /// Asks objects, web services or tasks. The continuation `then` runs exactly once, with the answers or
    /// with the reason why they did not arrive within `timeout`. While it waits, the object handles other
    /// messages.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Door { is_unlocked: bool }
    /// # #[function("home/door")]
    /// # impl Door {
    /// const BADGES: Service<String, bool> = Service::post("home/badges", "https://badges.example/check");
    ///
    /// #[on("door/{id}/badge")]
    /// fn badge(&self, cx: &mut Cx<Self>, number: String) {
    ///     cx.ask(Self::BADGES.with(number), Duration::from_secs(5), cx.me().checked());
    /// }
    ///
    /// #[then]
    /// fn checked(&mut self, is_valid: Answer<bool>) {
    ///     self.is_unlocked = is_valid.unwrap_or(false);
    /// }
    /// # }
    /// ```
    pub fn ask<Q: Ask, R>(&mut self, question: Q, timeout: Duration, then: Then<F, Q::Answer, R>) {
        let asked = self.effects.ask(question.into_parts(), Q::IS_LIST, timeout, then.into_message(), None);
        self.effects.note(asked);
    }

    /// Does what [`ask`](Self::ask) does. The object or the HTTP client that waits for this method then gets
    /// what the continuation returns.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Door {}
    /// # #[function("home/door")]
    /// # impl Door {
    /// # const BADGES: Service<String, bool> = Service::post("home/badges", "https://badges.example");
    /// #[on_request]
    /// fn may_enter(&self, cx: &mut Cx<Self>, number: String) -> Reply<bool> {
    ///     cx.ask_and_reply(Self::BADGES.with(number), Duration::from_secs(5), cx.me().checked())
    /// }
    ///
    /// #[then]
    /// fn checked(&self, is_valid: Answer<bool>) -> bool {
    ///     is_valid.unwrap_or(false)
    /// }
    /// # }
    /// ```
    pub fn ask_and_reply<Q: Ask, R>(
        &mut self,
        question: Q,
        timeout: Duration,
        then: Then<F, Q::Answer, R>,
    ) -> Reply<R> {
        let reply = self.effects.reply.take();
        let asked = self.effects.ask(question.into_parts(), Q::IS_LIST, timeout, then.into_message(), reply);
        self.effects.note(asked);
        Reply(None)
    }

    /// Ends this object when the method has returned. Its timers, tables, topics and entities go, and the
    /// next record creates a new object. Its continuations, its open windows and at last its `#[on_forget]`
    /// method still run, on its own fields.
    ///
    /// ```no_run,standalone_crate
    /// # extern crate self as fogfun;
    /// # use {fogfun_core::TypeName, fogfun_objects::{self as objects, prelude::*}};
    /// # fn main() {}
    /// # #[derive(Default, State)]
    /// # struct Door {}
    /// # #[function("home/door")]
    /// # impl Door {
    /// #[on("door/{id}/removed")]
    /// fn removed(&self, cx: &mut Cx<Self>) {
    ///     cx.forget();
    /// }
    /// # }
    /// ```
    pub fn forget(&mut self) {
        self.effects.is_forgotten = true;
    }
}

impl UntypedContext<'_, '_> {
    fn note(&mut self, outcome: Result) {
        if let Err(error) = outcome {
            self.fault.get_or_insert(error);
        }
    }

    fn send(&mut self, message: CallMessage) -> Result {
        let call = self.encode(&message.call)?;
        self.context.send(message.to, call)
    }

    fn set_timer(&mut self, delay: Duration, mut message: CallMessage) -> Result {
        if message.call.is_removal()
            && (!message.key.is_empty() || message.to != *self.context.self_address())
        {
            message.call.key = Some(message.key.clone());
        }

        let token = message.token(self.context.self_address());
        let call = self.encode(&message.call)?;
        self.context.send_after_with_token(delay, message.to, call, &token)?;
        self.context.drop_repeated_timer_changes();
        Ok(())
    }

    fn cancel_timer(&mut self, message: &CallMessage) -> Result {
        self.context.cancel(&message.token(self.context.self_address()))?;
        self.context.drop_repeated_timer_changes();
        Ok(())
    }

    fn encode(&mut self, call: &StoredCall) -> Result<TypedValue> {
        self.buffer.clear();
        serde_json::to_writer(&mut *self.buffer, call)?;
        Ok(json_value(CALL_TYPENAME, self.buffer))
    }

    fn ask(
        &mut self,
        parts: Result<Vec<Part>>,
        is_list: bool,
        timeout: Duration,
        then: Result<CallMessage>,
        reply: Option<ReplyTo>,
    ) -> Result {
        let then = then?;
        if then.to != *self.context.self_address() {
            return Err(FunctionError::terminal(
                "a continuation runs in the object that asks: begin it with `cx.me()`",
            ));
        }
        let question = Question { parts: parts?, is_list, timeout, then: then.call, reply };
        questions::ask(self.context, self.egresses, question)
    }
}

impl<'c, F> Deref for Cx<'_, 'c, F> {
    type Target = Context<'c>;

    fn deref(&self) -> &Context<'c> {
        self.effects.context
    }
}

impl<'c, F> DerefMut for Cx<'_, 'c, F> {
    fn deref_mut(&mut self) -> &mut Context<'c> {
        self.effects.context
    }
}
