//! Lets a timer for `forget` wait for the windows that a downtime has delayed.
//!
//! The object postpones the removal with a timer of its own. If another object has set the removal, that
//! setter cannot reach this timer. So whenever it cancels or replaces its removal, it also sends a message,
//! which cancels the postponed one. docs/internals/protocols/python.md has the table of outcomes.

use std::collections::BTreeMap;
use std::time::Duration;

use fogfun_core::function::removal_cancellation;
use fogfun_core::remote::method::CALL_TYPENAME;
use fogfun_core::{Address, Context, TypeName};
use smol_str::{SmolStr, format_smolstr};

use crate::Result;
use crate::call::{CallMessage, StoredCall};
use crate::class::Method;
use crate::encoding::json_value;
use crate::served_class::ServedClass;

/// The application's types of objects that have windows, each with the name of its first `Windows`.
pub(crate) struct WindowedTypes(BTreeMap<TypeName, &'static str>);

impl WindowedTypes {
    pub(crate) fn new<'a>(classes: impl Iterator<Item = &'a ServedClass>) -> Self {
        let types = classes.filter_map(|served| {
            let windows = served.class.methods.iter().find_map(Method::windows)?;
            Some((served.class.function_type.clone(), windows))
        });
        Self(types.collect())
    }

    /// If `timer` removes another object, tells that object to cancel what it has postponed in its place.
    pub(crate) fn cancel_postponed(&self, context: &mut Context<'_>, timer: &CallMessage) -> Result {
        let setter = context.self_address();
        if !timer.call.is_removal() || timer.to == *setter {
            return Ok(());
        }
        let Some(windows) = self.0.get(timer.to.function_type()) else { return Ok(()) };

        let token = postponed(&timer.to, setter, &timer.key).token(&timer.to);
        let cancellation = removal_cancellation(windows, &token);
        let sent = &context.effects().messages;
        if sent.iter().any(|it| it.target == timer.to && it.argument == cancellation) {
            return Ok(());
        }
        context.send(timer.to.clone(), cancellation)
    }
}

/// Sets the removal that has just fired again, as a timer of its object.
pub(crate) fn postpone(context: &mut Context<'_>, key: &str, delay: Duration) -> Result {
    let own = context.self_address();
    let timer = postponed(own, context.caller().unwrap_or(own), key);
    let call = json_value(CALL_TYPENAME, &serde_json::to_vec(&timer.call)?);
    context.send_after_with_token(delay, own.clone(), call, &timer.token(own))
}

/// Another setter becomes a part of the key, so that it cancels only its own removal.
fn postponed(object: &Address, setter: &Address, key: &str) -> CallMessage {
    let key = if setter == object {
        SmolStr::new(key)
    } else {
        format_smolstr!("{}/{}:{key}", setter.function_type(), setter.id())
    };
    let stored_key = (!key.is_empty()).then(|| key.clone());
    let call = StoredCall { method: SmolStr::new_static("forget"), key: stored_key, ..StoredCall::default() };
    CallMessage { to: object.clone(), call, key }
}
