use super::*;
use crate::connector::id::DeduplicationKey;

fn record(id: &str, payload_hash: u64) -> RecordHashes {
    record_with_arguments(id, payload_hash, None)
}

fn record_with_arguments(id: &str, payload_hash: u64, arguments_hash: Option<u64>) -> RecordHashes {
    let key = DeduplicationKey {
        scope: Vec::new(),
        id: id.into(),
        payload_hash,
        former_payload_hash: None,
        arguments_hash,
        remembered: 2,
    };
    RecordHashes::new(&key)
}

/// Inserts a record a second after the last one, and passes the list through its stored form.
fn insert(list: &mut RecentIds, record: RecordHashes) -> IdMatch {
    let found = list.search(record);
    assert_eq!(list.insert(list.busy_until_ms + 500, record, found, 2), ArchiveChange::None);
    if found == IdMatch::Reused {
        list.count_reuse(7);
    }
    *list = RecentIds::decode(&list.encode());
    found
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn both_forms_have_their_golden_bytes() {
    let mut list = RecentIds::default();
    insert(&mut list, record("a", 0x1122_3344 << 32));
    assert_eq!(hex(&list.encode()), ["000000009d11f9e8", "ffffffffffffffff", "e6c632b61e961122"].concat());

    insert(&mut list, record("a", 0x5566_7788 << 32));
    let expiry = "000000009d11fbdcffffffffffffffff";
    let header = "ff6c6f6e67ff000100000000000000000000000000000007";
    let entries = "e6c632b61e96112200000000e6c632b61e9655664e1f7788";
    assert_eq!(hex(&list.encode()), [expiry, header, entries].concat());
}

#[test]
fn the_hash_of_the_last_counted_record_has_its_golden_bytes() {
    let mut list = RecentIds::default();
    insert(&mut list, record_with_arguments("a", 0x1122_3344 << 32, Some(0)));
    let expiry = "000000009d11f9e8ffffffffffffffff";
    assert_eq!(
        hex(&list.encode()),
        [expiry, "ff6c617374ff", "e6c632b61e964e1f", "e6c632b61e961122"].concat()
    );
}

#[test]
fn an_entry_without_a_payload_matches_every_payload_in_both_forms() {
    let mut list = RecentIds::decode(&encode_remembered(0, &0xe6c6_32b6_1e96_4e1f_u64.to_be_bytes()));
    assert_eq!(list.search(record("a", 2 << 48)), IdMatch::Repeat);

    insert(&mut list, record("b", 1 << 48));
    insert(&mut list, record("b", 2 << 48));
    assert_eq!(list.search(record("a", 2 << 48)), IdMatch::Repeat);
}

#[test]
fn further_payloads_of_an_id_displace_no_other_id_and_have_a_bound() {
    let mut list = RecentIds::default();
    insert(&mut list, record("a", 0));
    insert(&mut list, record("b", 0));
    for payload in 1..300 {
        assert_eq!(insert(&mut list, record("b", payload << 48)), IdMatch::Reused);
    }
    assert_eq!(list.entries.len(), PAYLOADS_PER_ID * BATCH_ENTRIES);
    assert_eq!(list.search(record("a", 0)), IdMatch::Repeat);
    assert_eq!(list.search(record("b", 200 << 48)), IdMatch::Repeat);
}

#[test]
fn an_id_is_forgotten_with_all_its_payloads_and_by_its_last_use() {
    let mut list = RecentIds::default();
    for (id, payload) in [("a", 1), ("b", 1), ("a", 2), ("c", 1)] {
        insert(&mut list, record(id, payload << 48));
    }
    assert_eq!(list.search(record("a", 1 << 48)), IdMatch::Repeat);
    assert_eq!(list.search(record("b", 1 << 48)), IdMatch::New);

    insert(&mut list, record("d", 0));
    assert_eq!(list.search(record("a", 2 << 48)), IdMatch::New);
}

#[test]
fn the_long_form_tells_apart_what_the_short_form_confuses() {
    let mut list = RecentIds::default();
    insert(&mut list, record("a", 0));
    insert(&mut list, record("a", 0x1122_0001 << 32));
    assert_eq!(list.search(record("a", 0x1122_0002 << 32)), IdMatch::Reused);

    let mut bytes = Vec::new();
    record("b", 0).entry().encode_long(&mut bytes);
    bytes[9] ^= 1;
    assert_eq!(record("b", 0).search(IdEntry::decode_long(&bytes)), IdMatch::New);
}
