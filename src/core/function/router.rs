//! A [`Router`] turns an ingress record into any number of messages. It has no state and no caller.
//!
//! If a router fails, it forwards nothing and the record becomes a dead letter of the ingress. Several
//! routers may serve one ingress.

use smol_str::SmolStr;

use crate::function::context::{check_size, check_target};
use crate::function::{Directory, FunctionError};
use crate::limits::SizeLimits;
use crate::value::TypedValue;
use crate::value::message::{IngressRecord, Message};
use crate::value::{Address, TypeName};

/// Turns the records of an ingress into messages. It may drop a record, or forward it to several addresses.
///
/// ```
/// # use fogfun_core as fogfun;
/// use fogfun::value::{Address, TypeName};
/// use fogfun::function::FunctionError;
/// use fogfun::value::message::IngressRecord;
/// use fogfun::function::router::{Downstream, Router};
///
/// const FRIDGE: TypeName = TypeName::from_static("example/fridge");
///
/// struct ByRoom;
///
/// impl Router for ByRoom {
///     fn route(
///         &mut self,
///         record: &IngressRecord,
///         downstream: &mut Downstream<'_>,
///     ) -> Result<(), FunctionError> {
///         let room = record.headers.text("capture.room").ok_or("no room in the topic")?;
///         downstream.forward(Address::new(FRIDGE, room)?, record.value.clone())
///     }
/// }
/// ```
pub trait Router {
    /// Forwards the record, or values derived from it, to their addresses.
    ///
    /// # Errors
    /// If the record cannot be routed. Nothing is forwarded then.
    fn route(&mut self, record: &IngressRecord, downstream: &mut Downstream<'_>)
    -> Result<(), FunctionError>;
}

/// Where a router puts its messages.
pub struct Downstream<'a> {
    record: &'a IngressRecord,
    directory: &'a dyn Directory,
    sizes: SizeLimits,
    messages: &'a mut Vec<Message>,
}

impl<'a> Downstream<'a> {
    /// Runs `router` on `record`, and appends its messages to `messages`. If the router fails, nothing is
    /// appended.
    ///
    /// # Errors
    /// If the router fails.
    #[doc(hidden)]
    pub fn route<R: Router + ?Sized>(
        router: &mut R,
        record: &'a IngressRecord,
        directory: &'a dyn Directory,
        sizes: SizeLimits,
        messages: &'a mut Vec<Message>,
    ) -> Result<(), FunctionError> {
        let before = messages.len();
        let mut downstream = Downstream { record, directory, sizes, messages };
        let result = router.route(record, &mut downstream);
        if result.is_err() {
            downstream.messages.truncate(before);
        }
        result
    }

    /// Sends `value` to `target`. The record's headers are sent with it.
    ///
    /// # Errors
    /// If no function is bound to the target's type or the value is too long.
    pub fn forward(&mut self, target: Address, value: impl Into<TypedValue>) -> Result<(), FunctionError> {
        let argument = value.into();
        check_size(&argument, &self.sizes)?;
        check_target(self.directory, &target)?;
        self.messages.push(Message {
            target,
            caller: None,
            argument,
            headers: Some(self.record.headers.clone()),
        });
        Ok(())
    }
}

/// StateFun's routing for YAML ingresses: each record goes unchanged to fixed function types, with its own
/// id.
#[derive(Clone, Debug)]
pub struct AutoRouter {
    targets: Vec<TypeName>,
}

impl AutoRouter {
    /// A router to these types, in this order.
    #[must_use]
    pub fn new(targets: Vec<TypeName>) -> Self {
        Self { targets }
    }
}

impl Router for AutoRouter {
    fn route(
        &mut self,
        record: &IngressRecord,
        downstream: &mut Downstream<'_>,
    ) -> Result<(), FunctionError> {
        let id = record.id.as_ref().map(SmolStr::as_str).ok_or("the record has no id")?;
        for target in &self.targets {
            downstream.forward(Address::new(target.clone(), id)?, record.value.clone())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::value::message::Headers;

    const FIRST: TypeName = TypeName::from_static("test/first");
    const SECOND: TypeName = TypeName::from_static("test/second");
    const UNBOUND: TypeName = TypeName::from_static("test/unbound");

    struct Two;

    impl Directory for Two {
        fn binds_function(&self, function_type: &TypeName) -> bool {
            *function_type != UNBOUND
        }

        fn has_operation(&self, _: &TypeName) -> bool {
            false
        }

        fn has_egress(&self, _: &TypeName) -> bool {
            false
        }
    }

    fn record(id: Option<&str>) -> IngressRecord {
        let mut headers = Headers::new();
        headers.push("topic", &b"a/b"[..]);
        IngressRecord {
            ingress: TypeName::from_static("test/in"),
            id: id.map(Into::into),
            value: 7_i64.into(),
            headers: Arc::new(headers),
        }
    }

    fn route(targets: &[TypeName], id: Option<&str>) -> (Vec<Message>, Result<(), FunctionError>) {
        let mut messages = Vec::new();
        let result = Downstream::route(
            &mut AutoRouter::new(targets.to_vec()),
            &record(id),
            &Two,
            SizeLimits::DEFAULT,
            &mut messages,
        );
        (messages, result)
    }

    #[test]
    fn a_record_goes_to_every_target_at_its_id_with_its_headers() {
        let (messages, result) = route(&[FIRST, SECOND], Some("x"));
        result.unwrap();
        let targets: Vec<_> = messages.iter().map(|message| message.target.to_string()).collect();
        assert_eq!(targets, ["test/first/x", "test/second/x"]);
        for message in messages {
            assert_eq!((message.caller, message.argument), (None, 7_i64.into()));
            assert_eq!(message.headers.unwrap().text("topic"), Some("a/b"));
        }
    }

    #[test]
    fn a_router_that_fails_forwards_nothing() {
        let (messages, result) = route(&[FIRST, UNBOUND], Some("x"));
        assert_eq!(result.unwrap_err().to_string(), "unknown function type `test/unbound`");
        assert!(messages.is_empty());
        assert!(route(&[FIRST], None).1.is_err());
        assert!(route(&[FIRST], Some(&"x".repeat(1000))).1.is_err());
    }
}
