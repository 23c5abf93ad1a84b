//! The messages of `io.statefun.sdk.reqreply` as an SDK sees them; names and numbers are StateFun's.

use bytes::Bytes;

#[derive(Clone, PartialEq, prost::Message)]
pub struct Address {
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// `type` in StateFun.
    #[prost(string, tag = "2")]
    pub name: String,
    #[prost(string, tag = "3")]
    pub id: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct TypedValue {
    #[prost(string, tag = "1")]
    pub typename: String,
    #[prost(bool, tag = "2")]
    pub has_value: bool,
    #[prost(bytes = "bytes", tag = "3")]
    pub value: Bytes,
}

/// A request. Its `oneof request` has a single variant.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ToFunction {
    #[prost(message, optional, tag = "100")]
    pub invocation: Option<InvocationBatchRequest>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct InvocationBatchRequest {
    #[prost(message, optional, tag = "1")]
    pub target: Option<Address>,
    #[prost(message, repeated, tag = "2")]
    pub state: Vec<PersistedValue>,
    #[prost(message, repeated, tag = "3")]
    pub invocations: Vec<Invocation>,
    #[prost(message, optional, tag = "1000")]
    pub extension: Option<RequestExtension>,
}

/// FogFun's own addition to a request, which StateFun's SDKs skip.
#[derive(Clone, PartialEq, prost::Message)]
pub struct RequestExtension {
    #[prost(bool, tag = "1")]
    pub takes_partial_reply: bool,
}

/// FogFun's own addition to a reply, which makes it partial.
#[derive(Clone, PartialEq, prost::Message)]
pub struct BatchStop {
    #[prost(uint32, tag = "1")]
    pub handled: u32,
    #[prost(string, tag = "2")]
    pub error: String,
    #[prost(bool, tag = "3")]
    pub is_rejection: bool,
    #[prost(bool, tag = "4")]
    pub is_for_window: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct PersistedValue {
    #[prost(string, tag = "1")]
    pub state_name: String,
    #[prost(message, optional, tag = "2")]
    pub state_value: Option<TypedValue>,
}

/// `ToFunction.Invocation`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Invocation {
    #[prost(message, optional, tag = "1")]
    pub caller: Option<Address>,
    #[prost(message, optional, tag = "2")]
    pub argument: Option<TypedValue>,
}

/// A reply. Exactly one of the first two fields is set: they form the `oneof response`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FromFunction {
    #[prost(message, optional, tag = "100")]
    pub invocation_result: Option<InvocationResponse>,
    #[prost(message, optional, tag = "101")]
    pub incomplete_invocation_context: Option<IncompleteInvocationContext>,
    #[prost(message, optional, tag = "1000")]
    pub stop: Option<BatchStop>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct InvocationResponse {
    #[prost(message, repeated, tag = "1")]
    pub state_mutations: Vec<PersistedValueMutation>,
    #[prost(message, repeated, tag = "2")]
    pub outgoing_messages: Vec<SentMessage>,
    #[prost(message, repeated, tag = "3")]
    pub delayed_invocations: Vec<DelayedInvocation>,
    #[prost(message, repeated, tag = "4")]
    pub outgoing_egresses: Vec<EgressMessage>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct PersistedValueMutation {
    /// 0 deletes, 1 modifies.
    #[prost(int32, tag = "1")]
    pub mutation_type: i32,
    #[prost(string, tag = "2")]
    pub state_name: String,
    #[prost(message, optional, tag = "3")]
    pub state_value: Option<TypedValue>,
}

/// `FromFunction.Invocation`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct SentMessage {
    #[prost(message, optional, tag = "1")]
    pub target: Option<Address>,
    #[prost(message, optional, tag = "2")]
    pub argument: Option<TypedValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct DelayedInvocation {
    #[prost(int64, tag = "1")]
    pub delay_in_ms: i64,
    #[prost(message, optional, tag = "2")]
    pub target: Option<Address>,
    #[prost(message, optional, tag = "3")]
    pub argument: Option<TypedValue>,
    #[prost(bool, tag = "10")]
    pub is_cancellation_request: bool,
    #[prost(string, tag = "11")]
    pub cancellation_token: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct EgressMessage {
    #[prost(string, tag = "1")]
    pub egress_namespace: String,
    #[prost(string, tag = "2")]
    pub egress_type: String,
    #[prost(message, optional, tag = "3")]
    pub argument: Option<TypedValue>,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct PersistedValueSpec {
    #[prost(string, tag = "1")]
    pub state_name: String,
    #[prost(string, tag = "3")]
    pub type_typename: String,
}

#[derive(Clone, PartialEq, prost::Message)]
pub struct IncompleteInvocationContext {
    #[prost(message, repeated, tag = "1")]
    pub missing_values: Vec<PersistedValueSpec>,
}
