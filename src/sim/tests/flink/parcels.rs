//! Parcels wait in Kafka across updates, so their bytes must not change. The fuzzer's corpus holds them.

use fogfun_core::remote::request::encode_request;
use fogfun_core::remote::server::BatchRequest;
use fogfun_core::state::value::{Envelope, StateValue, encode_delayed};
use fogfun_core::value::UnknownFields;
use fogfun_flink::parcel::{Hello, HelloReply, MovedStates, Parcel, StateEntry, TransferReceipt};

use super::*;

#[test]
fn parcels_keep_their_bytes() {
    let target = Address::new(ECHO, "a").unwrap();
    let message = Envelope::new(Some(target.clone()), "one".to_owned().into(), None);
    let typename = i64::TYPENAME.into();
    let unknown_fields = UnknownFields::NONE;
    let value = StateValue { typename, value: 7_i64.encode(), expires_at_ms: Some(9_000), unknown_fields };
    let hello = Hello { number: 1, sent_ms: 2, claims: true };
    let mut delayed = Vec::new();
    encode_delayed(&target, &message, Some("token"), &mut delayed);
    let function_type = ECHO.to_string();
    let id = "a".to_owned();
    let entries = vec![StateEntry::new("count", b"", &value)];
    let welcome =
        HelloReply { hello: hello.clone(), owner: Some(1), fingerprint: 3, now_ms: 4, trouble: None };
    for (name, parcel) in [
        ("message", Parcel::message(&target, &message)),
        ("hello", Parcel::Hello(hello)),
        ("welcome", Parcel::Welcome(welcome)),
        (
            "states",
            Parcel::States(MovedStates { number: 1, trial: None, function_type, id, now_ms: 4, entries }),
        ),
        ("timer", Parcel::Timer(1, 5, delayed.into())),
        (
            "receipt",
            Parcel::Receipt(TransferReceipt {
                number: 1,
                trial: Some(6),
                refusal: Some("no".into()),
                first_mark: None,
            }),
        ),
    ] {
        let path = format!("{}/../../tests/fuzz/corpus/flink_request/{name}", env!("CARGO_MANIFEST_DIR"));
        let golden = std::fs::read(path).unwrap();
        assert_eq!((parcel.encode(), Parcel::decode(&golden)), (golden.clone(), Ok(parcel)), "{name}");
    }
}

#[test]
fn a_request_is_read_as_the_node_writes_it() {
    let target = Address::new(ECHO, "a").unwrap();
    let message = Envelope::new(Some(target.clone()), "one".to_owned().into(), None);
    let body = encode_request(&target, [("count", None)].into_iter(), [&message].into_iter());
    let request = BatchRequest::decode(&body).unwrap();
    assert_eq!((request.target.to_address(), request.message(0)), (Ok(target), Some(message)));
    assert_eq!((request.count(), request.state("count"), request.state("other")), (1, Some(None), None));
    assert!(BatchRequest::decode(&body[..body.len() - 1]).is_err() && BatchRequest::decode(b"").is_err());
}
