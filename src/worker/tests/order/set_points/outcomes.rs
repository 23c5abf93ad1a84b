//! What any rule for yielding must achieve, for drawn bursts, outages and steady loads.

use super::*;
use crate::tests::draw::Draw;

#[test]
fn o15_any_load_stays_in_time_uses_its_turns_and_serves_each_topic() {
    for mut draw in rounds(6) {
        let load = DrawnLoad::new(&mut draw);
        let run = load.run();

        assert_in_time_and_order(&load, &run);
        assert!(run.heard.len() >= load.count_without_yielding(run.connected_ms), "{:?}", run.heard);
        if load.has_time_for_each_topic_twice(run.connected_ms) {
            assert_each_newest_leaves(&load, &run);
            assert_no_topic_starves(&load, &run);
        }
    }
}

fn assert_in_time_and_order(load: &DrawnLoad, run: &LoadRun) {
    assert!(run.heard.is_sorted_by(|earlier, later| earlier < later), "{:?}", run.heard);
    for (number, heard_ms) in run.heard.iter().zip(&run.heard_ms) {
        let entered_ms = heard_ms.saturating_sub(OUTBOX_WAIT_MS_MAX);
        assert!(entered_ms < load.results[*number].sent_ms + load.limit_ms, "{number} left at {heard_ms} ms");
    }
}

fn assert_each_newest_leaves(load: &DrawnLoad, run: &LoadRun) {
    for number in load.newest_numbers() {
        assert!(run.heard.contains(&number), "{number} is missing in {:?}", run.heard);
    }
}

/// Only topics that send in turn are judged, because the others may have no result when a turn is free.
fn assert_no_topic_starves(load: &DrawnLoad, run: &LoadRun) {
    if load.order != TopicOrder::InTurn {
        return;
    }

    let served = Vec::from_iter(run.heard.iter().map(|number| load.results[*number].topic));
    for turns in served.windows(3 * load.topics) {
        assert!((0..load.topics).all(|topic| turns.contains(&topic)), "{served:?}");
    }
}

struct DrawnLoad {
    spacing_ms: usize,
    limit_ms: usize,
    /// The broker is away from the start until this time.
    outage_ms: usize,
    topics: usize,
    order: TopicOrder,
    /// A result's position is also its payload.
    results: Vec<DrawnResult>,
}

struct DrawnResult {
    sent_ms: usize,
    topic: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum TopicOrder {
    InTurn,
    /// Each topic sends all its results before the next one begins.
    InBlocks,
    AtRandom,
}

struct LoadRun {
    connected_ms: usize,
    /// The numbers of the results that the broker got, and when it got each.
    heard: Vec<usize>,
    heard_ms: Vec<usize>,
}

impl DrawnLoad {
    fn new(draw: &mut Draw) -> Self {
        let spacing_ms = draw.one_of("spacing in ms", &[50, 100, 250, 1_000]);
        let turns = draw.one_of("turns within the limit", &[4, 10, 20, 70, 150]);
        let limit_ms = (turns * spacing_ms).clamp(1_000, 20_000);
        let outage_ms = draw.one_of("outage in ms", &[0, 0, limit_ms / 2, limit_ms + 500]);

        let topics = draw.one_of("topics", &[1, 2, 3, 8, 30]);
        let order = draw.one_of("order", &[TopicOrder::InTurn, TopicOrder::InBlocks, TopicOrder::AtRandom]);
        let mut random = fastrand::Rng::with_seed(draw.number("seed of the order", 0..=999) as u64);

        // A load is one burst, or steady at a share of the rate, or a series of bursts at that share.
        let count = draw.one_of("results", &[limit_ms / spacing_ms + 2, 100, 400]);
        let burst = draw.one_of("results in a burst", &[1, topics, 25, count]);
        let percent = draw.one_of("load in percent of the rate", &[50, 110, 200, 300, 800]);
        let result = |number: usize| DrawnResult {
            sent_ms: ((number - number % burst) * spacing_ms * 100 / percent).next_multiple_of(STEP_MS),
            topic: match order {
                TopicOrder::InTurn => number % topics,
                TopicOrder::InBlocks => number * topics / count,
                TopicOrder::AtRandom => random.usize(..topics),
            },
        };

        let results = (0..count).map(result).take_while(|it| it.sent_ms < LOAD_MS_MAX).collect();
        Self { spacing_ms, limit_ms, outage_ms, topics, order, results }
    }

    fn run(&self) -> LoadRun {
        let keys = format!("rate: {}/s, giveUpAfter: {} ms", 1_000 / self.spacing_ms, self.limit_ms);
        let mut plant = start_paced(DEFAULT, &keys, 1);
        if self.outage_ms > 0 {
            plant.cut();
        }

        let mut connected_ms = None;
        let mut heard_ms = Vec::new();
        // An expired result may wait a second for the next sweep.
        let end_ms = self.results.last().unwrap().sent_ms + self.limit_ms + 1_500;
        for now_ms in (0..=end_ms).step_by(STEP_MS) {
            if now_ms >= self.outage_ms {
                plant.uncut();
            }
            self.send_due(&mut plant, now_ms);
            plant.live();

            if connected_ms.is_none() && plant.connector("test/valve").is_connected() {
                connected_ms = Some(now_ms);
            }
            heard_ms.resize(plant.heard.len(), now_ms);
            plant.bench.pass_time(Duration::from_millis(STEP_MS as u64));
        }

        let heard = heard(&plant);
        assert_eq!(heard.len() + plant.dead_letters().len(), self.results.len());
        LoadRun { connected_ms: connected_ms.unwrap_or(end_ms), heard, heard_ms }
    }

    fn send_due(&self, plant: &mut Linked, now_ms: usize) {
        for (number, result) in self.results.iter().enumerate() {
            if result.sent_ms == now_ms {
                plant.bench.send(&address("test/a", &result.topic.to_string()), format!("valve {number}"));
                plant.bench.live();
            }
        }
    }

    /// How many results would leave if each turn went to the oldest one that has `MARGIN_MS` to spare.
    fn count_without_yielding(&self, connected_ms: usize) -> usize {
        let mut count = 0;
        let mut free_ms = connected_ms;
        for result in &self.results {
            let turn_ms = free_ms.max(result.sent_ms);
            if turn_ms + MARGIN_MS <= result.sent_ms + self.limit_ms {
                count += 1;
                free_ms = turn_ms + self.spacing_ms;
            }
        }
        count
    }

    fn has_time_for_each_topic_twice(&self, connected_ms: usize) -> bool {
        let needed_ms = 2 * self.topics * self.spacing_ms + MARGIN_MS;
        self.newest_numbers().all(|number| {
            let sent_ms = self.results[number].sent_ms;
            sent_ms.max(connected_ms) + needed_ms <= sent_ms + self.limit_ms
        })
    }

    fn newest_numbers(&self) -> impl Iterator<Item = usize> {
        (0..self.topics).filter_map(|topic| self.results.iter().rposition(|result| result.topic == topic))
    }
}

const STEP_MS: usize = 50;
const LOAD_MS_MAX: usize = 60_000;
/// The time by which the egress expects a turn to be late.
const MARGIN_MS: usize = 250;
/// A result enters the outbox at most this long before its turn.
const OUTBOX_WAIT_MS_MAX: usize = 500;
