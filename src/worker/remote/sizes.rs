//! The sizes of a call: the room for its reply, and the total of an address's states.
//!
//! An occasional reply is far larger than the others, and reserving room for the largest in every call would
//! allow only a few calls. So a call reserves room for a reply like its function's recent ones, and more if
//! memory is plentiful. If the reply is longer, the call is repeated with all the room that the endpoint
//! allows.

use fogfun_core::function::FunctionError;
use fogfun_core::function::effects::{Change, Effects, StateAccess, StateValue};
use fogfun_core::remote::config::EndpointConfig;
use fogfun_core::remote::specs::StateSpecs;
use fogfun_core::state::base::BaseRead;

use super::extra_calls::EXTRA_FACTOR;
use crate::call_context::CallContext;
use crate::instances::Instance;
use crate::large_states::{StateSize, is_near_limit};

/// What an address's call knows about its sizes.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct CallSizes {
    /// The total of the states in the request.
    pub(super) states_bytes: usize,
    pub(super) request_bytes: usize,
    /// The longest reply that the latest call accepts.
    pub(super) room_bytes: usize,
    /// Whether an earlier reply did not fit, so that the call needs the endpoint's full limit.
    needs_all_room: bool,
    /// Whether the latest call is an [extra one](super::extra_calls).
    pub(super) is_extra: bool,
}

/// The bounds of the memory that a call reserves for its reply.
#[derive(Clone, Copy)]
pub(super) struct ReplyBounds {
    /// The room that every call reserves in addition to the size of its request.
    pub(super) usual_bytes: usize,
    /// The endpoint's limit.
    pub(super) body_bytes_max: usize,
}

/// The most bytes by which a function's recent replies exceeded their requests. It sizes the room for the
/// next reply.
#[derive(Clone, Copy, Default, Debug)]
pub(super) struct ReplyGrowth(usize);

impl ReplyGrowth {
    pub(super) fn note(&mut self, call: &CallSizes, reply_bytes: usize) {
        let faded_bytes = self.0 - self.0 / FADING_REPLIES;
        self.0 = reply_bytes.saturating_sub(call.request_bytes).max(faded_bytes);
    }

    /// The bytes to reserve for the next reply on top of its request's size: twice the recent growth.
    pub(super) fn room_bytes(self) -> usize {
        2 * self.0
    }
}

impl CallSizes {
    /// The minimum room for the reply. It includes the request's size, because a reply may rewrite all
    /// states.
    pub(super) fn needed_bytes(&self, bounds: ReplyBounds, request_bytes: usize) -> usize {
        if self.needs_all_room {
            return bounds.body_bytes_max;
        }
        (bounds.usual_bytes + request_bytes).min(bounds.body_bytes_max)
    }

    /// Chooses the room for the reply to a request. `spare_bytes` is the memory that calls may still take.
    pub(super) fn choose_room(&mut self, bounds: ReplyBounds, request_bytes: usize, spare_bytes: usize) {
        self.request_bytes = request_bytes;
        let needed_bytes = self.needed_bytes(bounds, request_bytes);
        let generous_bytes = (spare_bytes / SPARE_PARTS).min(bounds.body_bytes_max);
        // Allow a reply as long as the request, or a function could never shrink states that exceed the
        // limit.
        self.room_bytes = needed_bytes.max(generous_bytes).max(request_bytes);
    }

    /// The memory that the call is charged in the [budget](super::budget): the room for the reply, plus twice
    /// the request, whose states and messages are in memory both encoded and decoded.
    pub(super) fn budget_bytes(&self) -> usize {
        2 * self.request_bytes + self.reserved_bytes()
    }

    /// The memory that is set aside for the reply.
    pub(super) fn reserved_bytes(&self) -> usize {
        if self.is_extra { self.room_bytes / EXTRA_FACTOR } else { self.room_bytes }
    }

    /// Notes that a reply was too long. Returns whether a retry will accept a longer one.
    pub(super) fn widen(&mut self, body_bytes_max: usize) -> bool {
        let is_narrow = self.room_bytes < body_bytes_max;
        self.needs_all_room |= is_narrow;
        is_narrow
    }

    /// Refuses effects that make the address's states grow beyond the endpoint's limit. Returns their total
    /// if it is near that limit.
    pub(super) fn check_states(
        &self,
        context: &mut CallContext<'_, impl BaseRead>,
        config: &EndpointConfig,
        specs: &StateSpecs,
        effects: &Effects,
    ) -> Result<Option<StateSize>, FunctionError> {
        let sizes = context.config.limits.sizes;
        let limit = config.body_bytes_max(&sizes);
        let written = effects.mutations.iter().map(|mutation| written_bytes(&mutation.change));
        if !is_near_limit(self.states_bytes + written.sum::<usize>(), limit) {
            return Ok(None);
        }

        let Instance { address, states, .. } = context.instances.at(context.index);
        let mut view = context.storage.view(address, states, context.now.as_millis(), sizes);
        let mut bytes = 0;
        let mut largest = (0, "");
        for spec in specs.current() {
            let own_bytes = match effects.mutations.iter().rfind(|mutation| mutation.name == spec.name) {
                Some(mutation) => written_bytes(&mutation.change),
                None => view.entry(&spec.name, &[])?.map_or(0, state_bytes),
            };
            bytes += own_bytes;
            largest = largest.max((own_bytes, spec.name.as_str()));
        }

        let (_, name) = largest;
        if bytes <= limit.max(self.states_bytes) {
            return Ok(is_near_limit(bytes, limit).then(|| StateSize {
                name: name.into(),
                bytes,
                bytes_max: limit,
            }));
        }
        let remedy = config.body_remedy(&sizes);
        Err(FunctionError::terminal(format!(
            "keep less in `{name}` if you can: the states of the id would total {bytes} bytes; the \
             limit is {limit}. {remedy}"
        )))
    }
}

/// What a state counts towards the total of its address.
pub(super) fn state_bytes(value: &StateValue) -> usize {
    value.typename.len() + value.value.len()
}

fn written_bytes(change: &Change) -> usize {
    match change {
        Change::Put { value, .. } => state_bytes(value),
        Change::Delete { .. } | Change::Clear => 0,
    }
}

/// The extra room that calls reserve after a long reply shrinks by `1 / FADING_REPLIES` with each further
/// reply, so that one long reply does not tie up memory forever.
const FADING_REPLIES: usize = 16;
/// A call may reserve for its reply the spare memory divided by this number (chosen: the first 15 calls get
/// more than the usual room).
const SPARE_PARTS: usize = 4;
