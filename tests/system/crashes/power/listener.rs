//! The power fails under the acknowledgements of the listener, which has one publisher and one subscriber.

use super::*;
use crate::support::module_yaml::at_listener;

const RECORDS: u64 = 1_200;

#[test]
fn every_cut_keeps_what_the_listener_has_acknowledged() {
    let Some(recording) = record_listener() else { return };
    let mut seeded = Seeded::from_environment(0x0F06_F011);
    let walked = recording.walk(None, &recording.places(quick_or_thorough(20, 100)), |cut, disk, books| {
        let loss = Loss::ALL[usize::try_from(cut.number).unwrap() % Loss::ALL.len()];
        let what = format!("cut {} behind event {}, {loss:?}", cut.number, cut.event);
        let directory = in_memory();
        disk.leave(directory.path(), loss, &mut seeded).unwrap();
        assert_eq!(books.check(&directory.path().join("data"), false), Ok(()), "{what}");
        if cut.number % 22 == 11 {
            let mut node = node_at(&node::example("counting"), free_port());
            disk.leave(node.data().parent().unwrap(), loss, &mut seeded).unwrap();
            node.start();
            node.wait_ready();
            let counted = || node.counts_of("counting/count").values().sum::<u64>();
            wait_until(&format!("{what}: all that was acknowledged counts"), node::WAIT_MAX, || {
                books.told().1 <= counted()
            });
        }
    });
    assert_eq!(walked, Ok((RECORDS, RECORDS)), "nothing leaves before it is durable");
}

fn node_at(binary: &Path, port: u16) -> Node {
    let mut node = Node::new(binary, &at_listener(port), &[]);
    let board = node.write_file("board.toml", BOARD);
    // The page syncs the data directory for its key, which could hide a sync that the store lacks.
    node.set_arguments(&["--board", board.to_str().unwrap(), "--page", "off"]);
    node
}

fn record_listener() -> Option<Recording> {
    if !can_trace() {
        skipped("power cuts are recorded with strace, which is not installed or not permitted here");
        return None;
    }
    let scripts = support::scratch("traced");
    let port = free_port();
    let mut node = node_at(&traced(scripts.path()), port);
    let trace = scripts.path().join("trace");
    node.start_with(&[("FOGFUN_TRACE", trace.to_str().unwrap())]);
    node.wait_ready();
    let process = node.pid().unwrap();
    let subscriber = Subscriber::start(port, Version::Mqtt5, "subscriber", "out/#", Qos::ExactlyOnce);
    // The recording takes each write to a socket for whole, so none may fill the socket.
    let short = |record: ToPublish| ToPublish { payload: record.payload.slice(..4), ..record };
    let script = script(RECORDS).into_iter().map(short).collect();
    publish(Pace { window: 50, ..Pace::new(port, 1_000) }, script).join().unwrap();
    wait_until("records come out", node::WAIT_MAX, || subscriber.count() as u64 >= RECORDS);
    node.stop();
    wait_until("strace has written all", node::WAIT_MAX, || has_ended(&trace, process));
    let events = trace::read(&std::fs::read(&trace).unwrap(), node.data().parent().unwrap()).unwrap();
    let rare = (0..events.len()).filter(|index| is_rare(&events[*index])).collect();
    Some(Recording { events, rare, notes: Vec::new() })
}
