//! Warns of messages that a function's handlers will refuse, such as an ingress's records of the wrong type.
//!
//! Such mismatches are only warnings, because the function's other messages are still handled. A topic whose
//! JSON may be of several types is refused.

use fogfun_core::connector::format::PayloadFormat;
use fogfun_core::function::Handlers;
use fogfun_core::value::{TypeName, Value};
use fogfun_core::wiring::Wiring;
use fogfun_mqtt::config::{Role, Subscription};
use smol_str::SmolStr;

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
            self.check_ambiguity(function_type, handlers, errors);
        }
    }

    fn check_ambiguity(&self, function_type: &TypeName, handlers: &Handlers, errors: &mut ErrorCollector) {
        let mut refuse = |place, topic: &str, typename: &str| {
            if let Some(why) = handlers.why_ambiguous(typename) {
                let message =
                    format!("`{function_type}` cannot choose a handler for the topic `{topic}`: {why}");
                errors.add(place, message, "name the type of its records with `valueType`".to_owned());
            }
        };

        for session in self.mqtt() {
            let Role::Ingress { subscriptions } = &session.role else { continue };
            for (subscription, topic) in subscriptions.iter().zip(session.spec.items_of("topics")) {
                if subscription.targets.contains(function_type) {
                    let place = topic.find("topic").unwrap_or(topic).place;
                    refuse(place, &subscription.pattern.text, typename_of(subscription));
                }
            }
        }

        for connector in self.connectors() {
            for source in connector.sources().iter().filter(|source| source.targets.contains(function_type)) {
                refuse(Span::NOWHERE, source.topic, typename(source.value_type, source.format));
            }
        }
    }

    /// The `valueType` of the first topic through which such a record reaches the function.
    pub(super) fn value_type_at(&self, function_type: &TypeName, topic: &str) -> Option<SmolStr> {
        for session in self.mqtt() {
            let Role::Ingress { subscriptions } = &session.role else { continue };
            let is_route =
                |it: &&Subscription| it.targets.contains(function_type) && it.pattern.matches(topic);
            if let Some(subscription) = subscriptions.iter().find(is_route) {
                return subscription.value_type.clone();
            }
        }

        self.connectors().iter().find_map(|connector| {
            let mut sources = connector.sources().into_iter();
            sources.find(|it| it.targets.contains(function_type) && it.topic == topic)?.value_type.cloned()
        })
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
    typename(subscription.value_type.as_ref(), subscription.format)
}

fn typename(value_type: Option<&SmolStr>, format: PayloadFormat) -> &str {
    value_type.map(SmolStr::as_str).unwrap_or(match format {
        PayloadFormat::Number => f64::TYPENAME,
        PayloadFormat::Text => String::TYPENAME,
        PayloadFormat::Json | PayloadFormat::Raw => "",
    })
}
