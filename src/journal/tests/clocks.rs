//! Journals whose clock was wrong.

use super::*;

const MINUTE_MS: u64 = 60_000;
const BEHIND_MS: i64 = -40 * 60_000;
const YEAR_MS: i64 = 365 * 24 * 60 * 60_000;

/// A board whose calls are known by their runtime time. That runs as the true time does.
struct Board {
    data: Data,
    writer: JournalWriter,
    runs: u64,
    wrong_by_ms: i64,
    /// The true Unix time and the runtime time of each call.
    calls: Vec<(u64, u64)>,
}

impl Board {
    fn new() -> Self {
        let data = Data::new();
        Self { writer: begin(&data, BYTES_MAX, 0), data, runs: 0, wrong_by_ms: 0, calls: Vec::new() }
    }

    fn true_ms(&self) -> u64 {
        self.data.now().unix_ms.saturating_sub_signed(self.wrong_by_ms)
    }

    fn set_clock(&mut self, wrong_by_ms: i64) {
        self.data.set_now(ClockReading {
            unix_ms: self.true_ms().saturating_add_signed(wrong_by_ms),
            ..self.data.now()
        });
        self.wrong_by_ms = wrong_by_ms;
    }

    /// Makes a call in each of these minutes.
    fn work(&mut self, minutes: u64) {
        for _ in 0..minutes {
            self.calls.push((self.true_ms(), self.data.now().boot_ms));
            self.writer.append(&at_present(&self.data, &reading(0)));
            self.data.pass(MINUTE_MS);
            self.writer.write_due();
        }
    }

    fn restart(&mut self, end: WriterCommand, away_ms: u64, wrong_by_ms: i64) {
        self.writer.carry_out(end).unwrap();
        self.data.pass(away_ms);
        self.set_clock(wrong_by_ms);
        self.runs += 1;
        self.writer = begin(&self.data, BYTES_MAX, self.runs);
    }

    fn why(&self, since: u64, until: Option<u64>) -> IdCalls {
        let span = CallQuery { since_unix_ms: Some(since), until_unix_ms: until, ..CallQuery::default() };
        search(&self.data, Some(&self.writer), CallQuery { calls_max: Some(1_000), ..span })
    }

    /// The runtime times of the calls that `why` shows, and of those that a saved recording replays.
    fn covered(&self, since: u64, until: Option<u64>) -> [Vec<u64>; 2] {
        let shown = self.why(since, until).calls.iter().rev().map(|call| call.at_ms).collect();
        self.writer.carry_out(WriterCommand::Flush).unwrap();
        let files = JournalDirectory::new(self.data.path()).list().unwrap();
        let Some(excerpt) = Excerpt::from_files(files, Some(since), until, self.data.now().unix_ms) else {
            return [shown, Vec::new()];
        };
        let mut file = Vec::new();
        excerpt.save(&mut file).unwrap();
        let recording = Recording::decode(&file).unwrap();
        let calls =
            recording.entries().flatten().filter(|entry| matches!(entry.event, JournalEvent::Call(_)));
        let start = *recording.span_of_entries().start();
        let replayed = calls.skip_while(|entry| entry.unix_ms < start);
        [shown, replayed.map(|entry| entry.runtime_ms()).collect()]
    }

    fn truly_within(&self, since: u64, until: Option<u64>) -> Vec<u64> {
        let span = since..=until.unwrap_or(u64::MAX);
        self.calls.iter().filter(|(true_ms, _)| span.contains(true_ms)).map(|call| call.1).collect()
    }
}

#[test]
fn a_boot_with_a_clock_behind_hides_no_call_whether_it_is_corrected_or_not() {
    for is_corrected in [true, false] {
        let mut board = Board::new();
        board.work(70);
        board.restart(WriterCommand::Flush, MINUTE_MS, BEHIND_MS);
        board.work(3);
        if is_corrected {
            board.set_clock(0);
        }
        board.work(1);
        let since = board.true_ms() - 20 * MINUTE_MS;
        let expected = board.truly_within(since, None);
        assert_eq!(board.covered(since, None), [expected.clone(), expected]);
        let marks: Vec<_> =
            board.why(since, None).gaps.iter().map(|it| (it.is_clock_step, it.newer_calls)).collect();
        assert_eq!(marks, [(true, 1), (true, 4), (false, 4)][usize::from(!is_corrected)..]);
    }
}

#[test]
fn a_clock_that_was_briefly_ahead_ends_no_span_widens_none_and_deletes_nothing() {
    let mut board = Board::new();
    let beginning = board.true_ms();
    board.work(7 * 60);
    board.set_clock(YEAR_MS);
    board.work(2);
    board.set_clock(0);
    board.work(30);
    let now = board.true_ms();
    for (since, until) in [(beginning, Some(now - MINUTE_MS)), (now - 10 * MINUTE_MS, None)] {
        let expected = board.truly_within(since, until);
        assert_eq!(board.covered(since, until), [expected.clone(), expected]);
    }
}

#[test]
fn old_files_go_once_the_clock_has_settled() {
    let mut board = Board::new();
    board.work(1);
    board.restart(WriterCommand::Flush, 9 * DAY_MS, 0);
    board.writer.write_due();
    assert_eq!(board.why(0, None).calls.len(), 1);
    board.data.pass(DAY_MS / 2);
    board.writer.write_due();
    assert_eq!(board.why(0, None).calls.len(), 0);
}

#[test]
fn no_step_crash_or_takeover_takes_a_call_out_of_its_span() {
    for seed in 0..20 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut board = Board::new();
        let beginning = board.true_ms();
        for _ in 0..12 {
            let wrong_by_ms = random.choice([0, 5_000, BEHIND_MS, -BEHIND_MS, YEAR_MS, -YEAR_MS]).unwrap();
            // A board that hands over only flushes, and is then a standby for some time.
            match random
                .choice([None, Some(WriterCommand::Flush), Some(WriterCommand::Close { is_last: true })])
                .unwrap()
            {
                Some(end) => board.restart(end, random.u64(0..60) * MINUTE_MS, wrong_by_ms),
                None => board.set_clock(wrong_by_ms),
            }
            board.work(random.u64(0..4));
            board.set_clock(0);
            board.work(random.u64(0..6));
        }
        for _ in 0..15 {
            let since = random.u64(beginning..=board.true_ms());
            let until = random.bool().then(|| random.u64(since..=board.true_ms()));
            let expected = board.truly_within(since, until);
            for mut covered in board.covered(since, until) {
                covered.retain(|call| expected.contains(call));
                assert_eq!(covered, expected, "seed {seed}, from {since} to {until:?}");
            }
        }
    }
}
