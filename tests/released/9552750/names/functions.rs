//! Functions, states, routers, values and their test tools, with their signatures.

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use fogfun::function::effects::{Change, DelayedEffect, Effects, Mutation, OperationEffect, StateValue};
use fogfun::function::router::{self, AutoRouter};
use fogfun::function::{AsyncOperation, OperationOutcome, OperationResult, Subkey, TableKey};
use fogfun::testing::{Harness, Outcome, Run, RunFailure, Trouble};
use fogfun::value::message::{EgressRecord, Message};
use fogfun::value::payload::Payload;
use fogfun::value::{Cbor, CborType, Json, JsonType, NameError, UnknownFields, ValueError};
use fogfun::{
    Address, Context, Downstream, Expiration, FunctionError, Headers, IngressRecord, LoadErrors, Module,
    MqttRecord, MqttRecordError, PersistedAppendingBuffer, PersistedTable, PersistedValue, Qos, Router,
    StatefulFunction, TypeName, TypedValue, Value,
};
use smol_str::SmolStr;

type Done = Result<(), FunctionError>;
type Function = fn(&mut Context<'_>, &TypedValue) -> Done;
type Buffer = PersistedAppendingBuffer<i64>;
type Table = PersistedTable<String, i64>;
type State = PersistedValue<i64>;

#[derive(serde::Serialize, serde::Deserialize, minicbor::Encode, minicbor::Decode)]
struct Own(#[n(0)] u8);

impl JsonType for Own {
    const TYPENAME: &'static str = "released/json";
}

impl CborType for Own {
    const TYPENAME: &'static str = "released/cbor";
}

fn is_value<T: Value + Into<TypedValue>>() {}
fn is_key<T: TableKey + Subkey>() {}
fn is_error<T: Error + Send + Sync + 'static>() {}
fn is_clone<T: Clone + PartialEq + Debug>() {}
fn is_name<T: Clone + Ord + std::hash::Hash + Debug + Display>() {}

#[test]
fn the_command_line() {
    let _: fn(Module) -> ExitCode = fogfun::run;
    let _: fn() -> Module = Module::new;
    let _: fn(Module, &'static str, fn() -> Function) -> Module = Module::function;
    let _: fn(Module, &'static str, fn(&TypeName) -> Box<dyn StatefulFunction>) -> Module = Module::namespace;
    let _: fn(Module, &'static str, fn() -> AutoRouter) -> Module = Module::router;
    let _: fn(Module, &'static str, fn(&TypedValue) -> Result<TypedValue, FunctionError>) -> Module =
        Module::operation;
    let _: fn(Module, &'static str) -> Module = Module::specification_embedded;
    let _: &dyn Debug = &Module::default();
    is_error::<LoadErrors>();
    is_clone::<LoadErrors>();
}

#[test]
fn functions() {
    let _: fn(&mut Function, &mut Context<'_>, &TypedValue) -> Done = StatefulFunction::invoke;
    let _: fn(&mut Context<'static>, Address, i64) -> Done = Context::send;
    let _: fn(&mut Context<'static>, i64) -> Done = Context::reply;
    let _: fn(&mut Context<'static>, Duration, Address, i64) -> Done = Context::send_after;
    let _: fn(&mut Context<'static>, Duration, Address, i64, &str) -> Done = Context::send_after_with_token;
    let _: fn(&mut Context<'static>, &str) -> Done = Context::cancel;
    let _: fn(&mut Context<'static>, &TypeName, i64) -> Done = Context::egress;
    let _: fn(&mut Context<'static>, &TypeName, i64) -> Done = Context::register_operation;
    let _: fn(&Context<'static>) -> &'static Address = Context::self_address;
    let _: fn(&Context<'static>) -> Option<&'static Address> = Context::caller;
    let _: fn(&Context<'static>) -> Option<&'static Headers> = Context::headers;
    let _: fn(&Context<'static>) -> u64 = Context::now_ms;

    is_error::<FunctionError>();
    let _: fn(&'static str) -> FunctionError = FunctionError::new;
    let _: fn(&'static str, NameError) -> FunctionError = FunctionError::caused_by;
    let _: [FunctionError; 2] = ["text".into(), String::new().into()];
    let _: [fn(Box<dyn Error + Send + Sync>) -> FunctionError; 1] = [From::from];
    let _: (fn(ValueError) -> FunctionError, fn(NameError) -> FunctionError) = (From::from, From::from);

    let _: fn(
        &fn(&TypedValue) -> Result<TypedValue, FunctionError>,
        &TypedValue,
    ) -> Result<TypedValue, FunctionError> = AsyncOperation::run;
    is_value::<OperationResult>();
    let operation = TypeName::from_static("released/operation");
    let outcomes = [
        OperationOutcome::Success(1_i64.into()),
        OperationOutcome::Failure(String::new()),
        OperationOutcome::Unknown,
    ];
    let _ = outcomes.map(|outcome| OperationResult {
        operation: operation.clone(),
        request: 1_i64.into(),
        outcome,
    });
}

#[test]
fn states() {
    const _: [State; 2] = [State::new("a"), State::with_expiration("a", Expiration::None)];
    const _: [Table; 2] = [Table::new("a"), Table::with_expiration("a", Expiration::None)];
    const _: [Buffer; 2] = [Buffer::new("a"), Buffer::with_expiration("a", Expiration::None)];
    let _ = [
        Expiration::default(),
        Expiration::AfterWrite(Duration::ZERO),
        Expiration::AfterCall(Duration::ZERO),
    ];

    let _: fn(&State, &mut Context<'_>) -> Result<Option<i64>, FunctionError> = State::get;
    let _: fn(&State, &mut Context<'_>) -> Result<i64, FunctionError> = State::get_or_default;
    let _: fn(&State, &mut Context<'_>, i64) -> Done = State::set;
    let _: fn(&State, &mut Context<'_>, fn(Option<i64>) -> i64) -> Result<i64, FunctionError> = State::update;
    let _: fn(&State, &mut Context<'_>) -> Done = State::clear;

    let _: fn(&Table, &mut Context<'_>, &str) -> Result<Option<i64>, FunctionError> = Table::get;
    let _: fn(&Table, &mut Context<'_>, &str, i64) -> Done = Table::set;
    let _: fn(&Table, &mut Context<'_>, &str) -> Done = Table::remove;
    let _: fn(&Table, &mut Context<'_>) -> Result<Vec<String>, FunctionError> = Table::keys;
    let _: fn(&Table, &mut Context<'_>) -> Result<Vec<i64>, FunctionError> = Table::values;
    let _: fn(&Table, &mut Context<'_>) -> Result<Vec<(String, i64)>, FunctionError> = Table::entries;
    let _: fn(&Table, &mut Context<'_>) -> Done = Table::clear;
    let _: fn(&str) -> Payload = Subkey::encode_subkey;
    let _: fn(&[u8]) -> Result<String, ValueError> = TableKey::decode_subkey;
    let _ = [is_key::<String>, is_key::<Vec<u8>>, is_key::<bool>, is_key::<u8>, is_key::<u16>];
    let _ = [is_key::<u32>, is_key::<u64>, is_key::<i32>, is_key::<i64>];

    let _: fn(&Buffer, &mut Context<'_>, i64) -> Done = Buffer::append;
    let _: fn(&Buffer, &mut Context<'_>, Vec<i64>) -> Done = Buffer::append_all;
    let _: fn(&Buffer, &mut Context<'_>, Vec<i64>) -> Done = Buffer::replace_with;
    let _: fn(&Buffer, &mut Context<'_>) -> Result<Vec<i64>, FunctionError> = Buffer::view;
    let _: fn(&Buffer, &mut Context<'_>) -> Done = Buffer::clear;
}

#[test]
fn routers() {
    let _: fn(&mut AutoRouter, &IngressRecord, &mut Downstream<'_>) -> Done = Router::route;
    let _: fn(&mut router::Downstream<'static>, Address, i64) -> Done = Downstream::forward;
    let _: fn(Vec<TypeName>) -> AutoRouter = AutoRouter::new;
    let _: &dyn router::Router = &AutoRouter::new(Vec::new());
}

#[test]
fn values() {
    let _: fn(&str) -> Result<TypeName, NameError> = TypeName::parse;
    const NAME: TypeName = TypeName::from_static("released/name");
    let _: [fn(&TypeName) -> &str; 3] = [TypeName::as_str, TypeName::namespace, TypeName::name];
    let _: fn(TypeName, &str) -> Result<Address, NameError> = Address::new;
    let _: fn(&Address) -> &TypeName = Address::function_type;
    let _: fn(&Address) -> &str = Address::id;
    let _ = [is_name::<TypeName>, is_name::<Address>];
    is_error::<NameError>();
    let _ = [
        NameError::NotNamespaceSlashName { name: String::new() },
        NameError::TooLong { name: String::new(), bytes_max: 0 },
    ];

    let _: fn(&'static str, Vec<u8>) -> TypedValue = TypedValue::new;
    let _: fn(&i64) -> TypedValue = TypedValue::of;
    let _: fn(&TypedValue) -> bool = TypedValue::is::<i64>;
    let _: fn(&TypedValue) -> Result<i64, ValueError> = TypedValue::get;
    let _: fn(&TypedValue) -> &[u8] = TypedValue::bytes;
    let value = TypedValue { typename: SmolStr::default(), value: None, unknown_fields: UnknownFields::NONE };
    let _ = [value, TypedValue::default(), "text".into(), MqttRecord::new("a", "b").into()];
    let _: fn(&[u8]) -> UnknownFields = UnknownFields::copy_from;
    let _: fn(&UnknownFields) -> &[u8] = UnknownFields::bytes;
    let _ = [is_value::<bool>, is_value::<i32>, is_value::<i64>, is_value::<f32>, is_value::<f64>];
    let _ = [is_value::<String>, is_value::<Json<Own>>, is_value::<Cbor<Own>>];
    let _: (&u8, &u8) = (&Json(Own(1)).0.0, &Cbor(Own(1)).0.0);
    let _: [&Own; 2] = [&Json(Own(1)), &Cbor(Own(1))];
    let _: (&str, fn(&i64) -> Payload, fn(&[u8]) -> Result<i64, ValueError>) =
        (i64::TYPENAME, Value::encode, Value::decode);
    is_error::<ValueError>();
    let _ = [
        ValueError::malformed("a/b", "why"),
        ValueError::Absent { expected: "a/b" },
        ValueError::OtherType { expected: "a/b", found: SmolStr::default() },
        ValueError::Malformed { typename: "a/b", source: "why".into() },
    ];

    let _ = [Payload::EMPTY, Payload::default(), Payload::copy_from(b"a"), Bytes::new().into()];
    let _: [Payload; 2] = [Vec::new().into(), b"a"[..].into()];
    let _: fn(&Payload) -> Bytes = Payload::to_bytes;
    let _: (&[u8], &[u8]) = (&Payload::EMPTY, Payload::EMPTY.as_ref());

    let mut headers = Headers::new();
    headers.push("name", b"value".to_vec());
    let _: for<'a> fn(&'a Headers, &str) -> Option<&'a [u8]> = Headers::bytes;
    let _: for<'a> fn(&'a Headers, &str) -> Option<&'a str> = Headers::text;
    let _: Vec<(&str, &[u8])> = headers.iter().collect();
    let headers: Arc<Headers> = headers.into();
    let _ = EgressRecord { egress: NAME, value: 1_i64.into() };
    let _ =
        IngressRecord { ingress: NAME, id: Some("a".into()), value: 1_i64.into(), headers: headers.clone() };
    let target = Address::new(NAME, "a").unwrap();
    let _ = Message { target, caller: None, argument: 1_i64.into(), headers: Some(headers) };
}

#[test]
fn records() {
    let _: fn(&'static str, Vec<u8>) -> MqttRecord = MqttRecord::new;
    let _: fn(MqttRecord, Qos) -> MqttRecord = MqttRecord::qos;
    let _: fn(MqttRecord, bool) -> MqttRecord = MqttRecord::retain;
    let _: fn(MqttRecord, &'static str, &'static str) -> MqttRecord = MqttRecord::property;
    let _: fn(&MqttRecord) -> Payload = MqttRecord::encode;
    let _: fn(&[u8]) -> Result<MqttRecord, MqttRecordError> = MqttRecord::decode;
    let _: (&str, [Qos; 3]) = (MqttRecord::TYPENAME, [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce]);
    let MqttRecord { topic: _, payload: _, qos: _, retain: _, properties: _ } = MqttRecord::new("a", "b");
    is_error::<MqttRecordError>();
    let _ = [MqttRecordError::Malformed { cause: String::new() }, MqttRecordError::Qos { qos: 3 }];
}

#[test]
fn tests_of_functions() {
    let _: fn(Function) -> Harness<Function> = Harness::new;
    let _: for<'a> fn(&'a mut Harness<Function>, &Address, i64) -> Result<&'a Effects, FunctionError> =
        Harness::invoke;
    let _: for<'a> fn(&'a mut Harness<Function>, &Message) -> Result<&'a Effects, FunctionError> =
        Harness::deliver;
    let _: fn(&mut Harness<Function>, Duration) = Harness::advance;
    let _: fn(&Harness<Function>) -> u64 = Harness::now_ms;
    let _: fn(&mut Harness<Function>, &Address, &str) -> Result<Option<i64>, ValueError> = Harness::value;
    type States = BTreeMap<SmolStr, BTreeMap<Payload, StateValue>>;
    let _: for<'a> fn(&'a mut Harness<Function>, &Address) -> &'a States = Harness::state;

    let mut effects = Effects::default();
    let _: (bool, fn(&mut Effects)) = (effects.is_empty(), Effects::clear);
    effects.clear();
    let Effects { messages, delayed, egress, operations, mutations, .. } = effects;
    let _: (Vec<Message>, Vec<EgressRecord>) = (messages, egress);
    let _: (Vec<DelayedEffect>, Vec<OperationEffect>, Vec<Mutation>) = (delayed, operations, mutations);
    let message: fn(DelayedEffect) -> Option<Message> = |effect| match effect {
        DelayedEffect::Send { delay: _, message, token: _ } => Some(message),
        DelayedEffect::Cancel { token: _ } => None,
    };
    let _ = message;
    let _ = OperationEffect { operation: TypeName::from_static("a/b"), request: 1_i64.into() };
    let value = StateValue {
        typename: SmolStr::default(),
        value: Payload::EMPTY,
        expires_at_ms: None,
        unknown_fields: UnknownFields::NONE,
    };
    let changes = [
        Change::Put { subkey: Payload::EMPTY, value },
        Change::Delete { subkey: Payload::EMPTY },
        Change::Clear,
    ];
    let _ = changes.map(|change| Mutation { name: "a".into(), change });
}

#[test]
fn tests_of_modules() {
    let _: fn(Module, &str) -> Result<Run, LoadErrors> = Run::new;
    let _: fn(Run, &str, &'static str) -> Run = Run::publish;
    let _: fn(Run, &str, &'static str, Qos) -> Run = Run::publish_with;
    let _: fn(Run, Duration) -> Run = Run::wait;
    let _: fn(Run, &str, Vec<&'static str>) -> Run = Run::expect;
    let _: fn(Run, &str, &str, &str, i64) -> Run = Run::expect_state;
    let _: fn(Run, fn(&mut Outcome<'_>) -> Result<(), String>) -> Run = Run::check;
    let _: [fn(Run) -> Run; 2] = [Run::allow_dead_letters, Run::calm];
    let _: fn(Run, Trouble) -> Run = Run::without;
    let _: fn(&Run, u64) -> Result<(), RunFailure> = Run::seed;
    let _: fn(&Run, Range<u64>) -> Result<(), RunFailure> = Run::seeds;
    is_error::<RunFailure>();
    let _ = RunFailure { seed: 0, reason: String::new(), events: Vec::new() };
    let _: fn(&mut Outcome<'static>, &str) -> Vec<Vec<u8>> = Outcome::records;
    let _: fn(&mut Outcome<'static>, &str) -> Vec<String> = Outcome::texts;
    let _: fn(&mut Outcome<'static>, &str, &str, &str) -> Option<i64> = Outcome::state;
    let _: fn(&mut Outcome<'static>) -> Vec<String> = Outcome::dead_letters;
    let _: &[Trouble] = &Trouble::ALL;
    let _ = [Trouble::Crash, Trouble::Stop, Trouble::StoreCrash, Trouble::Disconnect, Trouble::LostTail];
    let _ = [Trouble::BrokerRestart, Trouble::StoreFailure, Trouble::DiskRefusal, Trouble::RottenBit];
    let _ = [Trouble::FullBase, Trouble::ClockJump, Trouble::BrokerRepeat, Trouble::SlowFunction];
    let _ = [Trouble::GarbledSector, Trouble::TinyLimits, Trouble::ManyWorkers, Trouble::FailingFunction];
    let _ = [Trouble::RemoteFunction, Trouble::EndpointFailure, Trouble::LostSession, Trouble::RestoredSave];
    let _ = [Trouble::OversizedRecord, Trouble::FullQueue, Trouble::Flood, Trouble::Garbage, Trouble::Post];
    let _ = [Trouble::Meddler, Trouble::Cable, Trouble::Freeze, Trouble::SlowCard, Trouble::LostMajority];
}
