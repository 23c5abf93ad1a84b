//! The table of servers that the default limit on requests in flight must serve. Add a row here before you
//! change that rule.

use embassy_time::Instant;

use super::questions::ASKED;
use super::*;

/// All times are in seconds.
#[derive(Clone, Copy, Debug)]
enum Server {
    Quick,
    /// Handles one request after the other in this time each, even if its client has given up.
    Serial(u64),
    /// Takes 5 s for each request like `Serial`, and pauses once for 40 s.
    SerialWithPause,
    Parallel(u64),
    /// Takes between 10 s and 70 s for each request, in parallel.
    ParallelUneven,
    SwallowsEight,
    SwallowsOneInTwenty,
    Hangs,
    /// Holds each request for two minutes. Each id polls again when it has its answer.
    LongPolls,
    /// Ends every fourth long poll early.
    LongPollsWithEvents,
    /// Accepts one request in two seconds, and answers 429 to the others.
    Limited,
}

impl Server {
    fn is_polled(self) -> bool {
        matches!(self, Self::LongPolls | Self::LongPollsWithEvents)
    }

    /// When the request with this number gets a response, and its status. `free_at` is the server's state.
    fn respond(self, now: u64, number: u64, free_at: &mut u64) -> (u64, u16) {
        let mut work = |time| {
            *free_at = now.max(*free_at) + time;
            *free_at
        };
        let at = match self {
            Self::Serial(time) => work(time),
            Self::SerialWithPause => work(if number == 12 { 45 } else { 5 }),
            Self::Parallel(time) => now + time,
            Self::SwallowsEight if number < 8 => u64::MAX,
            Self::SwallowsOneInTwenty if number.is_multiple_of(20) => u64::MAX,
            Self::ParallelUneven => now + 10 + number * 37 % 61,
            Self::Hangs => u64::MAX,
            Self::LongPollsWithEvents if number.is_multiple_of(4) => now + 1 + number * 37 % 119,
            Self::LongPolls | Self::LongPollsWithEvents => now + 120,
            Self::Limited if work(0) > now => return (now, 429),
            Self::Limited => work(2),
            Self::Quick | Self::SwallowsEight | Self::SwallowsOneInTwenty => now + 1,
        };
        (at, 200)
    }
}

struct Row {
    server: Server,
    /// The ids, which all send at the start.
    ids: usize,
    /// The egress's `timeout` for results. Questions have 150 s.
    timeout: u64,
    seconds: u64,
}

/// Returns the number of answers, and that of the requests that have ended without one. Each of those is
/// repeated, or leaves a question with an unknown effect.
fn run(&Row { server, ids, timeout, seconds }: &Row, spec: &str, text: &str) -> [u64; 2] {
    let mut rig = Rig::asking(1, limits(), spec);
    let ids = numbers(0..ids);
    let mut started = rig.commit(&ids.iter().map(|id| (id.as_str(), text)).collect::<Vec<_>>());
    let mut open = Vec::new();
    let mut numbers = 0..;
    let mut free_at = 0;
    let mut answers = 0;
    let mut in_vain = 0;
    for _ in 0..4 * seconds {
        let now = rig.bench.now.as_secs();
        // Requests that start together need not arrive in order.
        for (request, number) in started.into_iter().rev().zip(&mut numbers) {
            let (at, code) = server.respond(now, number, &mut free_at);
            let end = request.question_ends.unwrap_or(Instant::from_secs(now + timeout));
            let response =
                if at <= end.as_secs() { (Instant::from_secs(at), Some(code)) } else { (end, None) };
            open.push((response, request));
        }
        started = rig.wait(250);
        let now = rig.bench.now;
        for ((_, code), request) in open.extract_if(.., |((at, _), _)| *at <= now) {
            answers += u64::from(code == Some(200));
            in_vain += u64::from(code != Some(200));
            started.extend(match code {
                Some(code) => rig.reply(&request, code, "done"),
                None => rig.end(&request, failed(FailureCause::Unanswered)),
            });
            if server.is_polled() && !request.is_question() {
                started.extend(rig.commit(&[(request.caller.as_ref().unwrap().id(), text)]));
            }
        }
        if rig.bench.workers[0].instances.has_runnable() {
            rig.bench.settle();
            started.extend(rig.commit(&[]));
        }
    }
    [answers, in_vain]
}

#[test]
fn each_server_gives_its_answers_with_few_requests_in_vain() {
    use Server::*;
    let row = |server, ids, timeout, seconds| Row { server, ids, timeout, seconds };
    // The answers and the requests in vain, for results and then for questions.
    let table = [
        (row(Quick, 40, 45, 6), [40, 0], [40, 0]),
        (row(Serial(5), 40, 45, 230), [40, 0], [29, 0]),
        (row(Serial(20), 20, 170, 410), [20, 0], [7, 4]),
        // This server looks like one that hangs, so it needs `requestsMax`.
        (row(Serial(40), 20, 330, 810), [9, 22], [3, 17]),
        (row(SerialWithPause, 80, 120, 450), [80, 0], [22, 6]),
        (row(Parallel(20), 40, 45, 110), [40, 0], [40, 0]),
        (row(Parallel(40), 40, 45, 170), [40, 0], [32, 0]),
        (row(ParallelUneven, 100, 90, 400), [100, 0], [22, 0]),
        (row(SwallowsEight, 40, 120, 60), [32, 0], [32, 0]),
        (row(SwallowsOneInTwenty, 200, 120, 60), [190, 0], [190, 0]),
        (row(Hangs, 40, 45, 160), [0, 32], [0, 40]),
        (row(LongPolls, 20, 150, 900), [140, 0], [134, 5]),
        (row(LongPollsWithEvents, 20, 150, 900), [154, 0], [147, 8]),
        (row(Limited, 40, 45, 160), [40, 42], [39, 186]),
    ];
    let mut wrong = Vec::new();
    for (row, of_results, of_questions) in table {
        let results = run(&row, &format!("{PER_ID}, timeout: {}s", row.timeout), "plain");
        let questions = run(&row, ASKED, if row.server.is_polled() { "poll" } else { "slow" });
        if [results, questions] != [of_results, of_questions] {
            wrong.push(format!("{:?}: {results:?}, {questions:?}", row.server));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}
