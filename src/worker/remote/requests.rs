//! Builds the request of a call from an address's states and its first messages.

use bytes::Bytes;
use embassy_time::Instant;
use fogfun_core::function::effects::{StateAccess, StateValue};
use fogfun_core::remote::extension::StateLimits;
use fogfun_core::remote::request::{RecipientKind, encode_request, encode_request_for, invocation_bytes};
use fogfun_core::remote::specs::StateSpecs;
use fogfun_core::state::base::{BaseError, BaseRead};

use super::sizes::state_bytes;
use super::{RemoteCalls, RemoteType};
use crate::call_context::CallContext;
use crate::instances::Instance;
use crate::permits::CallRiskClass;

/// Why a request cannot be built.
pub(super) enum RequestBuildError {
    /// The states exceed a size limit that was higher when they were stored. The text describes the limit.
    TooLarge(String),
    Unread(BaseError),
}

impl RemoteCalls {
    /// Encodes the request with an address's states and first messages. It always carries the first message,
    /// which the caller has loaded, even if the states alone reach the size limit.
    pub(super) fn request(
        &mut self,
        context: &mut CallContext<'_, impl BaseRead>,
    ) -> Result<Bytes, RequestBuildError> {
        let batch = self.calls.batch(context.index);
        let RemoteType { config, extension, specs, size, .. } = &mut self.types[batch.function.0];
        if batch.probe.is_some() {
            return Ok(encode_request(&context.instance().address, std::iter::empty(), std::iter::empty()));
        }

        if batch.envelopes == 0 {
            batch.asked_at = context.now;
        }

        let values = read_states(context, specs, batch.asked_at)?;
        let states_bytes = values.iter().flatten().map(state_bytes).sum();
        let limit = config.body_bytes_max(&context.config.limits.sizes);
        if states_bytes > limit.saturating_mul(STATES_EXCESS) {
            let remedy = config.body_remedy(&context.config.limits.sizes);
            let reason = format!("its states total {states_bytes} bytes; the limit is {limit}. {remedy}");
            return Err(RequestBuildError::TooLarge(reason));
        }

        let Instance { address, mailbox, timed_size, .. } = context.instances.at(context.index);
        let recipient = RecipientKind::from_endpoint(config);
        if recipient == RecipientKind::Program {
            let value_bytes = context.config.limits.sizes.value_bytes;
            extension.set_limits(StateLimits {
                value_bytes,
                states_bytes: limit,
                features: context.features,
            });
        }

        if batch.envelopes == 0 {
            let most = size.now().min(timed_size.now()).min(batch.split.now().unwrap_or(u32::MAX));
            let most = if batch.permit == Some(CallRiskClass::Offender) { 1 } else { most };
            let sizes = mailbox.batch().map(|waiting| invocation_bytes(recipient, &waiting.envelope));
            let bytes_max = config.batch.bytes_max.min(limit.saturating_sub(states_bytes));
            let is_alone = mailbox.count() == 1;
            batch.envelopes = if is_alone { 1 } else { messages_that_fit(sizes, most, bytes_max) };
        }
        // Some messages of an earlier attempt may have been spilled since.
        batch.envelopes = batch.envelopes.min(mailbox.in_memory().count().try_into().unwrap_or(u32::MAX));

        batch.sizes.states_bytes = states_bytes;
        batch.specs_version = specs.version();
        let envelopes = mailbox.in_memory().take(batch.envelopes as usize).map(|waiting| &waiting.envelope);
        let named = specs.current().zip(&values).map(|(spec, value)| (spec.name.as_str(), value.as_ref()));
        Ok(encode_request_for(recipient, extension, address, named, envelopes))
    }
}

/// Returns the value that each declared state had at the time `at`.
fn read_states(
    context: &mut CallContext<'_, impl BaseRead>,
    specs: &StateSpecs,
    at: Instant,
) -> Result<Vec<Option<StateValue>>, RequestBuildError> {
    let Instance { address, states, .. } = context.instances.at(context.index);
    let mut view = context.storage.view(address, states, at.as_millis(), context.config.limits.sizes);
    let mut values = Vec::with_capacity(specs.len());
    for spec in specs.current() {
        match view.entry(&spec.name, &[]) {
            Ok(value) => values.push(value.cloned()),
            Err(error) => {
                let too_large = context.storage.take_too_large();
                return Err(too_large.map_or(RequestBuildError::Unread(error), RequestBuildError::TooLarge));
            }
        }
    }
    Ok(values)
}

/// How many messages of these sizes fit in one request; at least one.
fn messages_that_fit(sizes: impl Iterator<Item = usize>, most: u32, bytes_max: usize) -> u32 {
    let mut count = 0;
    let mut bytes = 0;
    for size in sizes {
        bytes += size;
        if count > 0 && (count >= most || bytes > bytes_max) {
            break;
        }
        count += 1;
    }
    count
}

/// A request carries states of up to this multiple of their limit, so that their function can shrink them.
/// Earlier releases did not check the total, and could store as much as one request plus one reply.
const STATES_EXCESS: usize = 2;
