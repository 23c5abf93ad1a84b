//! Finds the ended object to which a message belongs, and runs a call on its states.

use std::collections::BTreeMap;

use fogfun_core::admin::ended::{self, Ended, MarkerPlace, Role, TimerLetter, time_of};
use fogfun_core::admin::questions::TASKS_STATE;
use fogfun_core::admin::questions::{TOKEN_PREFIX, has_name};
use fogfun_core::function::WINDOWS_TYPENAME;
use fogfun_core::function::effects::{Change, DelayedEffect, Effects, StateAccess, StateValue};
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::state::base::BaseError;
use fogfun_core::support::DataFeature;
use fogfun_core::value::UnknownFields;
use fogfun_core::value::payload::Payload;
use fogfun_core::{Address, Context, FunctionError, TypedValue};
use smol_str::SmolStr;

use super::{
    advance, awaits_answers, is_own_step, send, states_of, step, store_objects, stored_objects, value_of,
    with_note,
};
use crate::Result;
use crate::call::StoredCall;
use crate::egress::Egress;
use crate::questions::{QUESTIONS_STATE, is_timeout};
use crate::served_class::ServedClass;

/// Whether the running call is on the id's present object.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Life {
    Present,
    Ended { may_ask: bool, in_place: bool },
}

/// An ended object, between the other contents of `_ended`.
pub(crate) struct Entered {
    pub(super) ended: Ended,
    pub(super) before: Vec<u8>,
    pub(super) after: Vec<u8>,
    /// Whether the message is the whole object, and no method runs on it.
    has_come_back: bool,
}

/// What a message of an ended object runs on it.
pub(crate) enum Guest {
    Nothing,
    /// A closed window, a continuation or a timer.
    Message(TypedValue),
    LastMethod,
}

impl Entered {
    /// Returns `None` for a marker whose object has gone.
    pub(crate) fn for_message(
        context: &mut Context<'_>,
        served: &ServedClass,
        message: &TypedValue,
    ) -> Result<Option<(Self, Guest)>> {
        let malformed = || FunctionError::terminal("the message of an ended object is malformed");
        let (mut sent, _) = Ended::decode(message.bytes()).ok_or_else(malformed)?;
        let objects = stored_objects(context)?;

        Ok(match sent.role.take() {
            Some(Role::Marker) => Self::find(&objects, |it| it.name == sent.name).map(|mut found| {
                found.ended.awaits = None;
                (found, Guest::Nothing)
            }),
            Some(Role::Step) => {
                let step = sent.waiting.pop().map_or(Guest::LastMethod, Guest::Message);
                // A dead letter may outlast its object, and then runs on its copy of the fields.
                let found = Self::find(&objects, |it| it.name == sent.name);
                if found.is_none() && sent.in_place {
                    return Err(FunctionError::terminal(
                        "this object has ended, and was too large to leave a copy of its fields. Enter the result \
                         by hand, and drop this dead letter",
                    ));
                }
                Some((found.unwrap_or_else(|| Self::new(sent, objects, false)), step))
            }
            None => {
                let has_turns = sent.turn < served.windows_by_size().len();
                let is_last =
                    sent.calls_last && !has_turns && sent.waiting.is_empty() && !awaits_answers(&sent)?;
                sent.calls_last &= !is_last;
                let objects = with_note(&objects, -1, &sent)?;
                Some((
                    Self::new(sent, objects, !is_last),
                    if is_last { Guest::LastMethod } else { Guest::Nothing },
                ))
            }
        })
    }

    /// Finds the object that has a stored question, a series of carried ones, a task or failed continuations.
    pub(crate) fn for_ticket(
        context: &mut Context<'_>,
        name: impl FnOnce() -> String,
    ) -> Result<Option<Self>> {
        let objects = stored_objects(context)?;
        let Some((note, _)) = Ended::decode(&objects) else { return Ok(None) };
        let name = name();
        let has_key = |bytes: &[u8]| has_name(bytes, &name);
        let in_place =
            || ended::has_one_in_place(&objects).then(|| Self::find(&objects, |it| it.in_place)).flatten();

        let mut is_live = false;
        for state in [QUESTIONS_STATE, TASKS_STATE] {
            is_live |= context.stored(&SmolStr::new_static(state), |it| has_key(&it.value))? == Some(true);
        }
        if is_live {
            return Ok(in_place());
        }

        let has_task = |ended: &Ended| ended.states.get(TASKS_STATE).is_some_and(|it| has_key(it.bytes()));
        let found = Self::find(&objects, |ended| has_key(ended.questions()) || has_task(ended));
        let is_away =
            note.asked.zip(time_of(&name)).is_some_and(|((first, last), it)| (first..=last).contains(&it));
        if found.is_none() && is_away {
            return Err(FunctionError::terminal(
                "the ended object that has asked is a dead letter: retry that one, and then this one",
            ));
        }
        Ok(found)
    }

    /// Finds the object of a closed window that has not overtaken its ending.
    pub(crate) fn for_late_window(context: &mut Context<'_>) -> Result<Option<Self>> {
        Ok(Self::find(&stored_objects(context)?, |ended| ended.awaits == Some(MarkerPlace::Windows)))
    }

    fn new(ended: Ended, before: Vec<u8>, has_come_back: bool) -> Self {
        Self { ended, before, after: Vec::new(), has_come_back }
    }

    pub(super) fn find(objects: &[u8], is_wanted: impl Fn(&Ended) -> bool) -> Option<Self> {
        let mut rest = objects;
        while let Some((ended, after)) = Ended::decode(rest) {
            if is_wanted(&ended) {
                let before = objects[..objects.len() - rest.len()].to_vec();
                return Some(Self { ended, before, after: after.to_vec(), has_come_back: false });
            }
            rest = after;
        }
        None
    }

    pub(crate) fn life(&self) -> Life {
        Life::Ended { may_ask: self.ended.asks_left > 0, in_place: self.ended.in_place }
    }

    /// Runs `call` on the object's states. If it succeeds, stores the object and begins its next step. `call`
    /// returns whether its timers are probably a last action or a retry, so that their loss needs an alarm.
    pub(crate) fn run(
        mut self,
        context: &mut Context<'_>,
        served: &ServedClass,
        call: impl FnOnce(&mut Context<'_>) -> Result<bool>,
    ) -> Result {
        if self.ended.in_place {
            self.ended.states = states_of(context, served)?;
        }
        let mut states = self.states(context)?;
        let (result, mut effects) = context.on_other_states(&mut states, call);
        let needs_timers = result?;

        self.take_changes(&mut effects);
        let timers = own_timers(context.self_address(), &effects);
        self.drop_effects_on_id(context, served, &mut effects);
        let has_result = |egress: &&Egress| effects.egress.iter().any(|it| it.egress == egress.id);
        let own = served.own_egresses(Some(context.self_address().id()));
        let announced: Vec<_> = own.filter(|egress| !egress.entities.is_empty()).filter(has_result).collect();
        context.adopt(effects);
        // A result leaves, but must not bring the entity of a removed object back.
        if !announced.is_empty() && (self.ended.in_place || !served.exists(context)?) {
            announced.into_iter().try_for_each(|egress| egress.clear(context))?;
        }

        if !context.is_on_node() || context.node_has(DataFeature::WholeEndings) {
            for timer in timers {
                let letter = Some(TimerLetter { reason: timer_reason(&timer), is_quiet: !needs_timers });
                send(context, &Ended { letter, ..step(served, &self.ended, vec![timer]) })?;
            }
        }
        self.leave(context, served)
    }

    fn leave(self, context: &mut Context<'_>, served: &ServedClass) -> Result {
        let Self { mut ended, before, after, has_come_back } = self;
        let objects = advance(context, served, &mut ended, [&before, &after], None, has_come_back)?;
        if objects != stored_objects(context)? {
            store_objects(context, &objects)?;
        }

        if ended.in_place {
            let stored = states_of(context, served)?;
            for name in served.states().filter(|name| ended.states.get(name) != stored.get(name)) {
                context.store(&name, ended.states.get(&name).cloned())?;
            }
        }
        Ok(())
    }

    fn states(&self, context: &mut Context<'_>) -> Result<EndedStates> {
        let stored = |typename: &SmolStr, bytes: &[u8]| StateValue {
            typename: typename.clone(),
            value: Payload::copy_from(bytes),
            expires_at_ms: None,
            unknown_fields: UnknownFields::NONE,
        };
        let own = self.ended.states.iter().map(|(name, it)| (name.clone(), stored(&it.typename, it.bytes())));
        let mut values: BTreeMap<_, _> = own.collect();

        // The objects of an id share their tokens, so a new ticket must differ from all of theirs.
        let live = context.stored(&SmolStr::new_static(QUESTIONS_STATE), |it| it.value.to_vec())?;
        let others = [&self.before[..], &self.after, &live.unwrap_or_default()].concat();
        values.insert(
            SmolStr::new_static(ended::STATE),
            stored(&SmolStr::new_static(ended::TYPENAME), &others),
        );
        Ok(EndedStates(values))
    }

    fn take_changes(&mut self, effects: &mut Effects) {
        for mutation in effects.mutations.drain(..) {
            match mutation.change {
                Change::Put { value, .. } => self.ended.states.insert(mutation.name, value_of(&value)),
                Change::Delete { .. } | Change::Clear => self.ended.states.remove(&mutation.name),
            };
        }

        let steps = effects.messages.extract_if(.., |message| is_own_step(&message.argument));
        self.ended.waiting.extend(steps.map(|message| message.argument));
    }

    /// The id's own timers and the topics of its fields belong to the next object.
    fn drop_effects_on_id(&mut self, context: &Context<'_>, served: &ServedClass, effects: &mut Effects) {
        let own = context.self_address();
        if effects.delayed.iter().any(is_timeout) {
            self.ended.asks_left = self.ended.asks_left.saturating_sub(1);
        }

        let for_others = format!("{}>", own.function_type());
        effects.delayed.retain(|effect| match effect {
            DelayedEffect::Send { message, .. } => message.target != *own || is_timeout(effect),
            DelayedEffect::Cancel { token } => {
                token.starts_with(&for_others) || token.starts_with(TOKEN_PREFIX)
            }
        });
        effects.messages.retain(|message| message.argument.typename != WINDOWS_TYPENAME);
        effects.egress.retain(|record| !served.is_of_field(&record.egress));
    }
}

/// Returns the messages of the timers that a call has set for its own object, and that someone may miss.
fn own_timers(own: &Address, effects: &Effects) -> Vec<TypedValue> {
    let mut timers = Vec::new();
    for effect in &effects.delayed {
        // A timer replaces an earlier one with its token, and a cancellation removes that.
        timers.retain(|(token, _)| effect.token().is_none() || *token != effect.token());
        if let DelayedEffect::Send { message, .. } = effect
            && message.target == *own
            && !is_timeout(effect)
            && message.argument.typename != WINDOWS_TYPENAME
            && call_of(&message.argument).is_none_or(|call| call.method != "forget")
        {
            timers.push((effect.token(), &message.argument));
        }
    }
    timers.into_iter().map(|(_, message)| message.clone()).collect()
}

fn timer_reason(timer: &TypedValue) -> String {
    let method = call_of(timer).map_or(String::new(), |call| format!(" for `{}`", call.method));
    format!(
        "an ended object has set a timer{method}, which does not run by itself. Retry this dead letter to run it \
         with that object's fields. To avoid this, call `forget()` only after the last attempt"
    )
}

fn call_of(timer: &TypedValue) -> Option<StoredCall> {
    (timer.typename == CALL_TYPENAME).then(|| serde_json::from_slice(timer.bytes()).ok())?
}

/// The states of an ended object. Its context refuses tables and buffers.
struct EndedStates(BTreeMap<SmolStr, StateValue>);

impl StateAccess for EndedStates {
    fn entry(&mut self, name: &str, _subkey: &[u8]) -> Result<Option<&StateValue>, BaseError> {
        Ok(self.0.get(name))
    }

    fn entries(&mut self, _name: &str) -> Result<BTreeMap<Payload, StateValue>> {
        Ok(BTreeMap::new())
    }

    fn last(&mut self, _name: &str) -> Result<Option<Payload>, BaseError> {
        Ok(None)
    }
}
