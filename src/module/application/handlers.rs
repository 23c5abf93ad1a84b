//! Warns of messages that a function's handlers will refuse, such as an ingress's records of the wrong type.
//!
//! Such mismatches are only warnings, because the function's other messages are still handled.

use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::function::Handlers;
use fogfun_core::value::{TypeName, Value};
use fogfun_mqtt::config::{Role, Subscription};

use super::Application;
use crate::error::{ErrorCollector, Span};

impl Application {
    pub(super) fn check_handlers(&self, functions: &[(TypeName, Handlers)], errors: &mut ErrorCollector) {
        for (function_type, handlers) in functions {
            for mistake in handlers.mistakes() {
                let message = format!("messages to `{function_type}` will fail: {mistake}");
                errors.warn(Span::NOWHERE, message, None);
            }
            self.check_topics(function_type, handlers, errors);
        }
    }

    fn check_topics(&self, function_type: &TypeName, handlers: &Handlers, errors: &mut ErrorCollector) {
        for session in self.mqtt() {
            let Role::Ingress { subscriptions } = &session.role else { continue };
            for (subscription, topic) in subscriptions.iter().zip(session.spec.items_of("topics")) {
                if subscription.targets.contains(function_type)
                    && let Some(why) = handlers.why_not_taken(typename_of(subscription))
                {
                    let message = format!("these records will be dead letters of `{function_type}`: {why}");
                    let help = "change `format` or `valueType`, or the type of the handler's parameter";
                    errors.warn(topic.find("topic").unwrap_or(topic).place, message, help.to_owned());
                }
            }
        }
    }
}

fn typename_of(subscription: &Subscription) -> &str {
    subscription.value_type.as_deref().unwrap_or(match subscription.format {
        PayloadFormat::Number => f64::TYPENAME,
        PayloadFormat::Text => String::TYPENAME,
        PayloadFormat::Json | PayloadFormat::Raw => "",
    })
}
