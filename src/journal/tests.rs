mod causes;
mod changes;
mod charts;
mod clocks;
mod words;

use std::fs;
use std::os::unix::fs::PermissionsExt;

use fogfun_core::admin::{CallQuery, IdCalls};
use fogfun_core::function::effects::StateValue;
use fogfun_core::journal::{
    GapCause, JournalEntry, JournalEvent, JournalGap, OmittedAddress, RecordedCall, RecordedEffect,
    RecordedOutcome, SEGMENT_MS, SentMessage, StateBaseline,
};
use fogfun_core::state::value::Envelope;
use fogfun_core::value::{Address, TypeName, TypedValue, UnknownFields};
use tempfile::TempDir;

use super::block::BlockHeader;
use super::excerpt::Excerpt;
use super::files::{BlockWriteError, DAY_MS};
use super::recording::{Recording, RecordingError};
use super::*;

const BYTES_MAX: u64 = 1024 * 1024;

fn address(id: &str) -> Address {
    Address::new(TypeName::from_static("a/f"), id).unwrap()
}

/// A call at this second of both clocks.
fn call(second: u64, from: Option<&str>, id: &str, text: &str, effects: Vec<RecordedEffect>) -> Vec<u8> {
    let call = RecordedCall {
        address: address(id),
        messages: vec![Envelope::new(from.map(address), text.into(), None)],
        is_timer: false,
        unix_us: vec![0],
        took_us: None,
        attempt: 1,
        outcome: RecordedOutcome::Applied(effects),
        skipped: None,
        refusal: None,
        unread: None,
        id: None,
        is_rare: None,
        detail: None,
        site: None,
        traceback: None,
        is_edit: None,
        omitted_effects: None,
    };
    let mut bytes = Vec::new();
    JournalEntry { runtime_us: second * 1_000_000, unix_ms: second * 1000, event: JournalEvent::Call(call) }
        .append_to(&mut bytes);
    bytes
}

fn reading(second: u64) -> Vec<u8> {
    call(second, None, "x", &format!("Reading {second}"), Vec::new())
}

fn sends(id: &str, text: &str, delay_us: Option<u64>) -> Vec<RecordedEffect> {
    vec![RecordedEffect::Send(SentMessage { target: address(id), value: text.into(), delay_us, token: None })]
}

/// A stopped node's directory with a block for each second, from 0 on.
fn stored(bodies: Vec<Vec<u8>>) -> Data {
    let data = Data::new();
    let count = bodies.len() as u64;
    for (number, body) in (0..).zip(bodies) {
        let from_unix_ms = number * 1000;
        let is_last = number + 1 == count;
        let mut block = Block::empty(BlockHeader {
            run: 1,
            number,
            from_unix_ms,
            until_unix_ms: from_unix_ms + 1000,
            is_last,
            extent: None,
        });
        block.body = body;
        append(&JournalDirectory::new(data.path()), &block, wall_ms());
    }
    data
}

fn append(files: &JournalDirectory, block: &Block, now_ms: u64) {
    let mut bytes = Vec::new();
    block.packed().append_to(&mut bytes);
    files.append(&mut files.list().unwrap(), &bytes, BYTES_MAX, now_ms).unwrap();
}

/// A data directory, and the clocks of its board.
struct Data {
    directory: TempDir,
    now: Arc<Mutex<ClockReading>>,
}

impl Data {
    fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap(), now: Arc::new(Mutex::new(ClockReading::read())) }
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn now(&self) -> ClockReading {
        *self.now.lock().unwrap()
    }

    fn set_now(&self, now: ClockReading) {
        *self.now.lock().unwrap() = now;
    }

    fn pass(&self, ms: u64) {
        let ClockReading { unix_ms, boot_ms } = self.now();
        self.set_now(ClockReading { unix_ms: unix_ms + ms, boot_ms: boot_ms + ms });
    }
}

fn begin(data: &Data, bytes_max: u64, run: u64) -> JournalWriter {
    let now = Arc::clone(&data.now);
    let writer = JournalWriter::new(
        JournalDirectory::new(data.path()),
        bytes_max,
        Box::new(move || *now.lock().unwrap()),
    );
    writer.begin(run);
    writer
}

fn entries(bytes: Vec<u8>) -> JournalEntries {
    JournalEntries { bytes, has_failure: false }
}

/// Gives entries the present times. The boot clock stands for the runtime time.
fn at_present(data: &Data, bytes: &[u8]) -> JournalEntries {
    let ClockReading { unix_ms, boot_ms } = data.now();
    let mut present = Vec::new();
    for entry in JournalEntry::decode_all(bytes).unwrap() {
        JournalEntry { runtime_us: boot_ms * 1000, unix_ms, ..entry }.append_to(&mut present);
    }
    entries(present)
}

fn state(name: &str, value: &str, expires_at_ms: Option<u64>, before: Option<&str>) -> RecordedEffect {
    let of = |text: &str| StateValue {
        typename: "a/json".into(),
        value: text.as_bytes().into(),
        expires_at_ms,
        unknown_fields: UnknownFields::NONE,
    };
    RecordedEffect::State {
        name: name.into(),
        subkey: Some(Vec::new().into()),
        before: before.map(of),
        after: Some(of(value)),
    }
}

fn baseline(id: &str) -> Vec<u8> {
    let event = JournalEvent::Baseline(StateBaseline {
        address: address(id),
        states: Some(Vec::new()),
        timers: Vec::new(),
    });
    let mut bytes = Vec::new();
    JournalEntry { runtime_us: 0, unix_ms: 0, event }.append_to(&mut bytes);
    bytes
}

fn search(data: &Data, writer: Option<&JournalWriter>, query: CallQuery) -> IdCalls {
    search_for("x", data, writer, query)
}

fn search_for(id: &str, data: &Data, writer: Option<&JournalWriter>, query: CallQuery) -> IdCalls {
    let unwritten = writer.map(JournalWriter::unwritten).unwrap_or_default();
    let in_memory = unwritten.into_iter().map(Arc::unwrap_or_clone).collect();
    let files = JournalDirectory::new(data.path()).list().unwrap_or_default();
    let ClockReading { unix_ms, boot_ms } = data.now();
    let found = IdCalls { now_ms: boot_ms, ..IdCalls::default() };
    let search = Search::new(Some("a/f".into()), Some(id.into()), query, found, unix_ms);
    search.with_declared_fields(data.path()).run(in_memory, &files, &mut SectionIndex::default(), &|| false)
}

fn seconds(found: &IdCalls) -> Vec<u64> {
    found.calls.iter().map(|call| call.at_ms / 1000).collect()
}

fn gaps(found: &IdCalls) -> Vec<&str> {
    found.gaps.iter().map(|gap| gap.cause.as_str()).collect()
}

#[test]
fn a_search_selects_by_time_and_text() {
    let data = stored((0..12).map(reading).collect());
    let span = CallQuery { since_unix_ms: Some(3_000), until_unix_ms: Some(5_000), ..CallQuery::default() };
    assert_eq!(seconds(&search(&data, None, span)), [5, 4, 3]);
    let text = CallQuery { text: Some(r#""READING1"#.into()), calls_max: Some(2), ..CallQuery::default() };
    let found = search(&data, None, text);
    assert_eq!((seconds(&found), found.has_more, found.since_unix_ms), (vec![11, 10], true, Some(0)));
}

#[test]
fn a_call_is_followed_back_through_timers_and_messages_to_its_record() {
    use causes::caused;

    let data = stored(vec![
        caused(&call(0, None, "door", "open", sends("hall", "opened", None)), 0, None),
        caused(&call(1, Some("door"), "hall", "opened", sends("x", "off", Some(3_000_000))), 1, Some(0)),
        caused(&call(2, None, "hall", "a later timer", sends("x", "off", Some(3_000_000))), 2, None),
        call(3, None, "door", "closed", Vec::new()),
        caused(&call(4, Some("hall"), "x", "off", Vec::new()), 4, Some(1)),
    ]);
    let found = search(&data, None, CallQuery { since_unix_ms: Some(4_000), ..CallQuery::default() });
    let causes: Vec<_> = found.calls[0].causes.iter().map(|cause| (cause.at_ms, cause.id.as_str())).collect();
    assert_eq!(causes, [(1_000, "hall"), (0, "door")]);
}

#[test]
fn the_calls_of_all_ids_are_searched_by_an_address_as_the_list_writes_it() {
    let data = stored(["flat 12", "flat 120"].map(|id| call(0, None, id, "", Vec::new())).into());
    let files = JournalDirectory::new(data.path()).list().unwrap();
    for text in [" F/Flat 12 ", "a/f/flat 12"] {
        let query = CallQuery { text: Some(text.into()), ..CallQuery::default() };
        let search = Search::new(None, None, query, IdCalls::default(), 2000);
        let found = search.run(Vec::new(), &files, &mut SectionIndex::default(), &|| false);
        assert_eq!(found.calls.iter().map(|call| &call.id).collect::<Vec<_>>(), ["flat 12"]);
    }
}

#[test]
fn a_crash_leaves_a_gap_and_a_clean_stop_does_not() {
    let data = Data::new();
    for (run, end) in [
        (1, WriterCommand::Close { is_last: true }),
        (2, WriterCommand::Flush),
        (3, WriterCommand::Close { is_last: true }),
    ] {
        let writer = begin(&data, BYTES_MAX, run);
        writer.append(&entries(reading(run)));
        writer.carry_out(end).unwrap();
        let found = search(&data, None, CallQuery::default());
        assert_eq!(found.calls.len() as u64, run);
        assert_eq!(gaps(&found), [GapCause::Interrupted.text()][..usize::from(run > 1)]);
    }
}

#[test]
fn damage_costs_only_its_own_block() {
    let data = stored(vec![reading(0)]);
    let mut whole = Vec::new();
    let mut ends = Vec::new();
    for number in 0..3 {
        let mut block = Block::empty(BlockHeader { number, is_last: number == 2, ..BlockHeader::default() });
        block.body = reading(number);
        block.packed().append_to(&mut whole);
        ends.push(whole.len());
    }
    for position in ends[0]..ends[1] {
        let mut flipped = whole.clone();
        flipped[position] ^= 0x10;
        for damaged in [flipped, [&whole[..position], &whole[ends[1]..]].concat()] {
            fs::write(data.path().join("journal/00000001"), damaged).unwrap();
            let found = search(&data, None, CallQuery::default());
            assert_eq!((seconds(&found), gaps(&found)), (vec![2, 0], vec![GapCause::Lost.text()]));
        }
    }
}

#[test]
fn a_damaged_entry_that_the_writer_has_copied_is_reported() {
    let whole = call(1, None, "x", "Reading", sends("y", "on", None));
    let position = |text: &[u8]| whole.windows(text.len()).position(|it| it == text).unwrap();
    // The writer reads an entry's address, but not the address of what it sends.
    for text in [b"ax", b"ay"] {
        let mut damaged = whole.clone();
        damaged[position(text)] = b'A';
        let data = Data::new();
        let writer = begin(&data, BYTES_MAX, 1);
        writer.append(&entries([reading(0), damaged].concat()));
        writer.carry_out(WriterCommand::Close { is_last: true }).unwrap();

        let found = search(&data, None, CallQuery::default());
        assert_eq!(gaps(&found), [GapCause::Lost.text()]);
    }
}

#[test]
fn calls_that_cannot_be_stored_stay_in_bounded_memory() {
    for bytes_max in [0, 1_000] {
        let data = Data::new();
        let writer = begin(&data, bytes_max, 1);
        for second in 0..200 {
            writer.append(&entries(reading(second)));
            let _mostly_refused = writer.carry_out(WriterCommand::Flush);
        }
        let found = search(&data, Some(&writer), CallQuery::default());
        assert_eq!(seconds(&found)[..3], [199, 198, 197]);
        assert_eq!(found.gaps.is_empty(), bytes_max == 0);
        let status = writer.status().unwrap();
        assert!(
            status.not_stored.is_some() && status.stored_bytes <= bytes_max && status.waiting_bytes < 5_000
        );
        writer.carry_out(WriterCommand::Erase).unwrap();
        assert_eq!(seconds(&search(&data, Some(&writer), CallQuery::default())), [0; 0]);
    }
}

#[test]
fn files_are_private_and_go_by_size_and_by_age() {
    let data = stored(vec![reading(0)]);
    let files = JournalDirectory::new(data.path());
    let mode = |path| fs::metadata(data.path().join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode("journal"), mode("journal/00000001")), (0o700, 0o600));
    assert!(matches!(files.check_room(0), Err(BlockWriteError::Off)));
    append(&files, &Block::default(), wall_ms() + DAY_MS);
    let prune = |bytes_max, now_ms| files.prune(&files.list().unwrap(), bytes_max, Some(now_ms)).unwrap();
    let both = prune(BYTES_MAX, wall_ms() + 6 * DAY_MS);
    assert!(prune(both - 1, wall_ms()) > 0);
    assert!(!data.path().join("journal/00000001").exists());
    assert_eq!(prune(BYTES_MAX, wall_ms() + 8 * DAY_MS), 0);
}

#[test]
fn a_recording_is_read_whole_or_not_at_all() {
    let data = stored((0..9).map(reading).collect());
    let mut bytes = Vec::new();
    Excerpt::find(data.path(), Some(1_000), Some(2_000)).unwrap().unwrap().save(&mut bytes).unwrap();
    let recording = Recording::decode(&bytes).unwrap();
    assert_eq!((recording.entries().flatten().count(), recording.span), (3, 1_000..=2_000));
    for position in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[position] ^= 3;
        match (position, Recording::decode(&damaged).err()) {
            (..15, Some(RecordingError::Foreign)) | (15, Some(RecordingError::Version(2))) => {}
            (_, error) => assert!(matches!(error, Some(RecordingError::Damaged)), "{position}"),
        }
        assert!(Recording::decode(&bytes[..position]).is_err());
    }
}

#[test]
fn a_failed_call_is_written_soon_and_lasting_failures_do_not_wear_the_card() {
    let data = Data::new();
    let writer = begin(&data, BYTES_MAX, 1);
    let stored =
        || search(&data, None, CallQuery { calls_max: Some(1_000), ..CallQuery::default() }).calls.len();
    writer.append(&entries(reading(0)));
    data.pass(1_000);
    writer.write_due();
    assert_eq!(stored(), 0);
    for second in 1..=600 {
        writer.append(&JournalEntries { bytes: reading(second), has_failure: true });
        data.pass(1_000);
        writer.write_due();
        assert!(second > 10 || stored() as u64 == second + 1);
    }
    let blocks: usize =
        JournalDirectory::new(data.path()).list().unwrap().iter().map(|file| file.blocks().len()).sum();
    assert!((30..=42).contains(&blocks), "{blocks}");
}

#[test]
fn busy_ids_give_way_to_a_door_all_day_within_the_bound() {
    const BYTES_MAX: u64 = 2 * 1024 * 1024;
    let data = Data::new();
    let writer = begin(&data, BYTES_MAX, 1);
    let mut random = fastrand::Rng::with_seed(1);
    for round in 0..24 * 12 {
        for plug in 0..10 {
            let noise: String = std::iter::repeat_with(|| random.alphanumeric()).take(1_500).collect();
            writer.append(&at_present(&data, &call(0, None, &format!("plug{plug}"), &noise, Vec::new())));
        }
        if round % 6 == 0 {
            writer.append(&at_present(&data, &call(0, None, "door", "open", Vec::new())));
        }
        data.pass(SEGMENT_MS / 3);
        writer.write_due();
    }
    let status = writer.status().unwrap();
    assert!((BYTES_MAX * 2 / 5..=BYTES_MAX / 2).contains(&status.stored_bytes), "{status:?}");
    let all = CallQuery { calls_max: Some(1_000), ..CallQuery::default() };
    let door = search_for("door", &data, Some(&writer), all.clone());
    assert_eq!((door.calls.len(), gaps(&door)), (48, vec![]));
    let evening = CallQuery { since_unix_ms: Some(data.now().unix_ms - DAY_MS / 4), ..all };
    let plug = search_for("plug3", &data, Some(&writer), evening);
    assert!((1..72).contains(&plug.calls.len()), "{}", plug.calls.len());
    let names_plug = |cause: &str| cause.trim_start_matches("the function ").starts_with("a/f/plug3 ");
    assert!(!plug.gaps.is_empty() && gaps(&plug).iter().all(|cause| names_plug(cause)));
}

#[test]
fn the_rare_calls_of_a_busy_id_stay_all_day_within_the_bound() {
    const BYTES_MAX: u64 = 2 * 1024 * 1024;
    let data = Data::new();
    let writer = begin(&data, BYTES_MAX, 1);
    let mut random = fastrand::Rng::with_seed(1);
    let alarm =
        causes::changed(&call(0, None, "door", "alarm!", Vec::new()), |call| call.is_rare = Some(true));
    for round in 0..24 * 12 {
        for _ in 0..10 {
            let noise: String = std::iter::repeat_with(|| random.alphanumeric()).take(1_500).collect();
            writer.append(&at_present(&data, &call(0, None, "door", &noise, Vec::new())));
        }
        if round % 6 == 2 {
            writer.append(&at_present(&data, &alarm));
        }
        data.pass(SEGMENT_MS / 3);
        writer.write_due();
    }

    assert!(writer.status().unwrap().stored_bytes <= BYTES_MAX / 2);
    let alarms = CallQuery { calls_max: Some(1_000), text: Some("alarm!".into()), ..CallQuery::default() };
    let door = search_for("door", &data, Some(&writer), alarms);
    assert_eq!(door.calls.len(), 48);
    assert!(!door.gaps.is_empty());
}

#[test]
fn the_gaps_of_calls_that_are_too_large_are_shown_as_one_and_only_for_their_id() {
    let too_large = |second: u64| {
        let busy = Some(OmittedAddress { address: address("large"), is_too_large: Some(true) });
        let event = JournalEvent::Gap(JournalGap {
            until_unix_ms: (second + 1) * 1000,
            cause: GapCause::Overload,
            busy,
        });
        let mut bytes = Vec::new();
        JournalEntry { runtime_us: second * 1_000_000, unix_ms: second * 1000, event }.append_to(&mut bytes);
        bytes
    };
    let data = stored(vec![too_large(0), reading(1), too_large(2)]);
    let small = search(&data, None, CallQuery::default());
    assert_eq!((seconds(&small), gaps(&small)), (vec![1], vec![]));
    let large = search_for("large", &data, None, CallQuery::default());
    assert_eq!(gaps(&large), ["a/f/large had a function call that is too large for the journal"]);
    assert_eq!((large.gaps[0].from_unix_ms, large.gaps[0].until_unix_ms), (0, 3000));
}

#[test]
fn a_restart_does_not_renew_the_budget() {
    let data = Data::new();
    let mut random = fastrand::Rng::with_seed(1);
    let mut stored_bytes = 0;
    for run in 0..100 {
        let writer = begin(&data, BYTES_MAX, run);
        let noise: String = std::iter::repeat_with(|| random.alphanumeric()).take(10_000).collect();
        writer.append(&at_present(&data, &call(0, None, "x", &noise, Vec::new())));
        let _refused_at_last = writer.carry_out(WriterCommand::Close { is_last: true });
        stored_bytes = writer.status().unwrap().stored_bytes;
    }
    assert!(stored_bytes < BYTES_MAX / 6, "{stored_bytes}");
}

#[test]
fn a_state_has_expired_unless_a_call_has_renewed_it() {
    let set = |second, name, before| {
        call(second, None, "x", "", vec![state(name, "1", Some(second * 1000 + 2_500), before)])
    };
    let data = stored(vec![
        [baseline("x"), set(0, "once", None), set(0, "renewed", None)].concat(),
        reading(1),
        set(2, "renewed", Some("1")),
        reading(3),
        reading(4),
        set(5, "once", None),
    ]);
    data.set_now(ClockReading { unix_ms: 6_000, boot_ms: 6_000 });
    let expired = |since_unix_ms| {
        let found = search(&data, None, CallQuery { since_unix_ms, ..CallQuery::default() });
        found.expired.iter().map(|it| format!("{} {}", it.name, it.unix_ms)).collect::<Vec<_>>()
    };
    assert_eq!(expired(None), ["renewed 4500", "once 2500"]);
    assert_eq!(expired(Some(4_000)), ["renewed 4500"]);
}

#[test]
fn the_changed_field_of_a_long_structure_is_shown_and_found() {
    let plan = |budget| format!(r#"{{"notes":"{}","budget":{budget}}}"#, "x".repeat(2_000));
    let data = stored(vec![call(0, None, "x", "", vec![state("plan", &plan(7777), None, Some(&plan(11)))])]);
    let found = search(
        &data,
        None,
        CallQuery { text: Some("plan.budget: 11 → 7777".into()), ..CallQuery::default() },
    );
    let [field] = &found.calls[0].changes[0].fields[..] else { panic!("{found:?}") };
    assert_eq!((field.path.as_str(), field.after.as_deref()), (".budget", Some("7777")));
}

#[test]
fn an_empty_answer_says_when_the_board_was_active() {
    let data = Data::new();
    let mut expected = Vec::new();
    for run in 0..2 {
        let from_unix_ms = data.now().unix_ms;
        let writer = begin(&data, BYTES_MAX, run);
        data.pass(5_000);
        writer.carry_out(WriterCommand::Flush).unwrap();
        expected.insert(0, fogfun_core::admin::Period { from_unix_ms, until_unix_ms: from_unix_ms + 5_000 });
        data.pass(DAY_MS);
    }
    assert_eq!(search(&data, None, CallQuery::default()).active, expected);
}

#[test]
fn searches_beyond_the_bound_are_refused_as_busy() {
    let data = stored(vec![reading(0)]);
    let journal = Journal::new(data.path(), BYTES_MAX, Vec::new());
    let turn = journal.0.timeline.lock().unwrap();
    let ask = |_| {
        let (answer, answered) = smol::channel::bounded(1);
        let why = AdminRequest::Why { function_type: None, id: None, query: None };
        journal.complete(why, AdminReply::Why(Box::default()), None, answer);
        answered
    };
    let answers: Vec<_> = (0..20).map(ask).collect();
    drop(turn);
    for (position, answered) in answers.iter().enumerate() {
        match answered.recv_blocking().unwrap() {
            AdminAnswer::Reply(AdminReply::Why(found)) => {
                assert!(position < SEARCHES_MAX && found.calls.len() == 1)
            }
            AdminAnswer::Reply(AdminReply::Error { text }) => {
                assert!(position >= SEARCHES_MAX && text == BUSY)
            }
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn a_search_finds_the_calls_under_a_former_name() {
    let data = stored(vec![reading(0), reading(1)]);
    let files = JournalDirectory::new(data.path()).list().unwrap();
    let count = |renames: &[Rename]| {
        let query = CallQuery::default();
        let search = Search::new(Some("a/g".into()), Some("x".into()), query, IdCalls::default(), 2000);
        search
            .with_renames(renames)
            .run(Vec::new(), &files, &mut SectionIndex::default(), &|| false)
            .calls
            .len()
    };
    let rename = Rename { function_type: "a/f".into(), name: None, to: "a/g".into() };
    assert_eq!((count(&[]), count(&[rename])), (0, 2));
}
