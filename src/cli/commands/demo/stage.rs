//! The demo's main loop: publishes events, kills and restarts the node, checks counts and draws the table.

use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use async_signal::{Signal, Signals};
use fogfun_host::ram;
use fogfun_mqtt::codec::{Publish, message_id_of};
use fogfun_mqtt::config::Qos;
use smol::stream::StreamExt;

use super::DemoPlan;
use super::benchmark::{Benchmark, BenchmarkResult, PublisherStep};
use super::books::EventAccounting;
use super::client::DemoClient;
use super::fridges::{READING_PERIOD, SimulatedFridges};
use super::node::{NodeProcesses, STOP_TIMEOUT};
use super::screen::Screen;
use super::table::{ROWS_MAX, TableView, timed};
use crate::cli::Exit;
use crate::cli::display::words::{count, grouped};

/// The longest delay from a burst of readings to a kill. It is short, so that the node is killed while it
/// processes the burst.
const BEHIND_A_BURST: Duration = Duration::from_millis(2);
/// The delay before a restart, long enough for the user to see that the node is down.
const RESTART_DELAY: Duration = Duration::from_millis(300);
/// The time between two kills in quick succession. The second hits the node while it recovers or catches up.
const SHORT_LIFE: Duration = Duration::from_millis(60);
/// The timeout for the node to answer, and for progress while it counts the last events.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(20);
/// How long the demo listens for duplicates after all events are counted.
const LISTEN_ON: Duration = Duration::from_millis(500);
/// The number of log lines kept for the table.
const NEWS_MAX: usize = 50;

/// The reason why the demo was aborted.
#[derive(Debug, thiserror::Error)]
pub(super) enum DemoError {
    #[error("the demo's ports or directory cannot be set up: {0}")]
    SetUp(#[source] io::Error),
    #[error("the node cannot be started: {0}")]
    Start(#[source] io::Error),
    #[error("the node cannot be stopped: {0}")]
    Kill(#[source] io::Error),
    #[error("the node exited unexpectedly ({status}); its last output:\n{words}")]
    Ended { status: String, words: String },
    #[error("the node did not answer within {} s; its last output:\n{words}", PROGRESS_TIMEOUT.as_secs())]
    Silent { words: String },
    #[error("interrupted")]
    Interrupted,
}

pub(super) fn play(plan: &DemoPlan) -> Result<Exit, DemoError> {
    let mut stage = DemoLoop::new(plan)?;
    match stage.play() {
        Ok(()) => {}
        Err(DemoError::Interrupted) => return Ok(Exit::Interrupted),
        Err(error) => return Err(error),
    }
    let exit = stage.show_result();
    // A node that failed to stop cleanly is not restarted for the live page.
    if !plan.stays || stage.stopped_with.is_some() {
        return Ok(exit);
    }
    match stage.stay() {
        Ok(()) | Err(DemoError::Interrupted) => Ok(exit),
        Err(error) => Err(error),
    }
}

struct DemoLoop<'a> {
    plan: &'a DemoPlan,
    /// The one client that publishes for all fridges.
    publisher: DemoClient,
    subscriber: DemoClient,
    signals: Signals,
    node: NodeProcesses,
    /// The URL of the live page.
    page: Option<String>,
    fridges: SimulatedFridges,
    books: EventAccounting,
    screen: Screen,
    news: Vec<String>,
    begin: Instant,
    kills: u64,
    /// Measures the recovery time. It is set from a restart (in a cluster: from a kill) until the node
    /// publishes its next record.
    restarting: Option<RestartInProgress>,
    restarts: Vec<Duration>,
    /// The time of the next restart, while a killed node is down.
    start_at: Option<Instant>,
    /// The times of the remaining kills, in order.
    kill_at: VecDeque<Instant>,
    published: u64,
    dropped: u64,
    stopped_with: Option<String>,
    /// Set while a benchmark runs, and then replaced by its figures.
    benchmark: Option<Benchmark>,
    figures: Option<BenchmarkResult>,
}

/// A node that has been started and has not yet sent a record.
struct RestartInProgress {
    since: Instant,
    /// How often the subscriber had connected before the restart. A record on one of those connections came
    /// from the killed process, and so does not show that the node has recovered.
    connections: u64,
}

impl<'a> DemoLoop<'a> {
    fn new(plan: &'a DemoPlan) -> Result<Self, DemoError> {
        let signals = Signals::new([Signal::Int, Signal::Term]).map_err(DemoError::SetUp)?;
        let node = NodeProcesses::new(&plan.parent_directory(), &plan.module_yaml(), plan.boards)
            .map_err(DemoError::SetUp)?;

        // With several boards, the two clients begin at different ones.
        let mut ports: VecDeque<u16> = node.ports().collect();
        ports.rotate_left(1);
        let mut subscriber = DemoClient::new("demo-subscriber", ports);
        subscriber.subscribe("fridge/+/statistics");
        subscriber.subscribe("fridge/+/alarm");

        Ok(Self {
            plan,
            publisher: DemoClient::new("demo-fridges", node.ports().collect()),
            subscriber,
            signals,
            node,
            page: None,
            fridges: SimulatedFridges::new(plan.fridges, fastrand::u64(..)),
            books: EventAccounting::default(),
            screen: Screen::new(plan.style),
            news: Vec::new(),
            begin: Instant::now(),
            kills: 0,
            restarting: None,
            restarts: Vec::new(),
            start_at: None,
            kill_at: VecDeque::new(),
            published: 0,
            dropped: 0,
            stopped_with: None,
            benchmark: plan.is_benchmark.then(|| Benchmark::new(plan.fridges, plan.time)),
            figures: None,
        })
    }

    fn play(&mut self) -> Result<(), DemoError> {
        self.node.start().map_err(DemoError::Start)?;
        self.wait_subscribed()?;
        self.page = self.node.page();
        self.begin = Instant::now();
        if let Some(page) = &self.page {
            // The table has the link in its head. Among its news, the link would wrap.
            self.screen.add_news(&timed(self.begin.elapsed(), &format!("the live page is at {page}")));
        }
        self.kill_at = kill_times(self.begin, self.plan.time, self.plan.kills);
        self.publish_until_end()?;
        self.await_counts()?;
        self.dropped = self.node.dropped();
        if let Some(benchmark) = self.benchmark.take() {
            self.figures = Some(benchmark.finish(self.node.pid()));
        }
        self.stop_node()
    }

    fn wait_subscribed(&mut self) -> Result<(), DemoError> {
        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        while !self.subscriber.is_finished() {
            if Instant::now() > deadline {
                let words = self.node.last_output();
                return Err(DemoError::Silent { words });
            }
            // Nothing is shown yet, because the demo's time starts after this wait.
            self.serve_clients(Instant::now() + READING_PERIOD)?;
            self.check_alive()?;
        }
        Ok(())
    }

    fn publish_until_end(&mut self) -> Result<(), DemoError> {
        let end = self.begin + self.plan.time;
        let mut next = self.begin;
        while next < end {
            match self.next_step() {
                PublisherStep::Send => {
                    self.publish_readings();
                    next += READING_PERIOD;
                    self.live_until(next)?;
                }
                PublisherStep::Wait => self.turn(Instant::now() + READING_PERIOD)?,
                PublisherStep::Stop => break,
            }
        }
        Ok(())
    }

    fn next_step(&self) -> PublisherStep {
        match &self.benchmark {
            Some(benchmark) => benchmark.next_step(self.books.totals.sent, self.begin.elapsed()),
            None => PublisherStep::Send,
        }
    }

    /// Waits until all events are counted, then listens for duplicates.
    fn await_counts(&mut self) -> Result<(), DemoError> {
        let mut counted = self.books.totals.counted;
        let mut deadline = Instant::now() + PROGRESS_TIMEOUT;
        let is_idle = |stage: &Self| stage.start_at.is_none() && stage.kill_at.is_empty();
        while !(self.books.is_complete() && is_idle(self)) && Instant::now() < deadline {
            self.live_until(Instant::now() + READING_PERIOD)?;
            if counted < self.books.totals.counted {
                counted = self.books.totals.counted;
                deadline = Instant::now() + PROGRESS_TIMEOUT;
            }
        }
        self.live_until(Instant::now() + LISTEN_ON)
    }

    fn stop_node(&mut self) -> Result<(), DemoError> {
        self.await_start()?;
        self.node.stop().map_err(DemoError::Kill)?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(status) = self.node.ended() {
                if !status.success() {
                    self.stopped_with = Some(status.to_string());
                }
                return self.serve_clients(Instant::now());
            }
            self.serve_clients(Instant::now() + READING_PERIOD)?;
        }
        self.stopped_with = Some("had to be killed".to_owned());
        Ok(())
    }

    /// Waits until every running board answers. Before that, a board has no signal handlers, and SIGTERM
    /// would kill it instead of stopping it cleanly.
    fn await_start(&mut self) -> Result<(), DemoError> {
        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        while !self.node.have_started() {
            if Instant::now() > deadline {
                return Err(DemoError::Silent { words: self.node.last_output() });
            }
            self.turn(Instant::now() + READING_PERIOD)?;
        }
        Ok(())
    }

    fn publish_readings(&mut self) {
        self.fridges.advance(READING_PERIOD.as_secs_f64());
        self.published += 1;
        for fridge in self.fridges.all() {
            let reading = fridge.reading();
            let topic = format!("fridge/{}/temperature", fridge.name);
            self.books.on_sent(&fridge.name, reading.parse().unwrap_or_default());
            let user_properties = vec![("message-id".to_owned(), self.published.to_string())];
            self.publisher
                .publish(Publish { user_properties, ..Publish::new(topic, reading, self.plan.qos) });
        }
    }

    /// Serves the clients and the scheduled kills and restarts until `end`.
    fn live_until(&mut self, end: Instant) -> Result<(), DemoError> {
        loop {
            let now = Instant::now();
            if self.kill_at.front().is_some_and(|at| *at <= now) {
                self.kill_at.pop_front();
                self.kill()?;
            }
            if self.start_at.is_some_and(|at| at <= now) {
                self.start_at = None;
                self.start()?;
            }
            if end <= now {
                return Ok(());
            }
            let due = [self.kill_at.front().copied(), self.start_at];
            let next = due.into_iter().flatten().fold(end, Instant::min);
            self.turn(next)?;
        }
    }

    /// Serves the clients until `next`, checks that the node is running, and redraws.
    fn turn(&mut self, next: Instant) -> Result<(), DemoError> {
        self.serve_clients(next)?;
        self.check_alive()?;
        if self.screen.is_due() {
            self.show();
        }
        Ok(())
    }

    fn check_alive(&mut self) -> Result<(), DemoError> {
        let Some(status) = self.node.ended() else { return Ok(()) };
        let status = status.to_string();
        let words = self.node.last_output();
        Err(DemoError::Ended { status, words })
    }

    fn serve_clients(&mut self, until: Instant) -> Result<(), DemoError> {
        loop {
            if smol::block_on(smol::future::poll_once(self.signals.next())).is_some() {
                return Err(DemoError::Interrupted);
            }
            self.publisher.turn();
            self.subscriber.turn();
            self.take_records();
            if until <= Instant::now() {
                return Ok(());
            }
            DemoClient::wait([&self.publisher, &self.subscriber], until);
        }
    }

    fn take_records(&mut self) {
        let records = self.subscriber.take_received();
        if !records.is_empty()
            && let Some(back) =
                self.restarting.take_if(|back| back.connections < self.subscriber.connections())
        {
            let time = back.since.elapsed();
            self.restarts.push(time);
            let what = if self.plan.boards == 1 { "the node recovered" } else { "another board took over" };
            self.add_news(format!("{what} after {} ms", time.as_millis()));
        }
        for record in records {
            let message_id = if self.plan.qos == Qos::ExactlyOnce { None } else { message_id_of(&record) };
            let topic = String::from_utf8_lossy(&record.topic);
            self.books.on_record(&topic, &record.payload, message_id);
        }
        if let Some(benchmark) = &mut self.benchmark {
            benchmark.on_counted(self.books.totals.counted, self.begin.elapsed());
        }
    }

    fn kill(&mut self) -> Result<(), DemoError> {
        // A node that is waiting for its restart is started now, so that it can be killed.
        if self.start_at.take().is_some() {
            self.start()?;
        }
        let since = Instant::now();
        let Some(process) = self.node.kill().map_err(DemoError::Kill)? else {
            // No board is active yet, so the kill is postponed.
            self.kill_at.push_front(since + SHORT_LIFE);
            return Ok(());
        };
        self.kills += 1;
        let is_recovering = self.plan.boards == 1 && self.restarting.is_some();
        let remark = if is_recovering { " again, before it had recovered" } else { "" };
        let connections = self.subscriber.connections();
        self.restarting = (self.plan.boards > 1).then_some(RestartInProgress { since, connections });
        let what = if self.plan.boards == 1 { "the node" } else { "the active board" };
        self.add_news(format!("kill -9 {process}: {what} is dead{remark}"));
        // If the next kill is imminent, the node restarts without delay.
        let is_next_soon =
            (self.kill_at.front()).is_some_and(|next| *next <= Instant::now() + RESTART_DELAY + SHORT_LIFE);
        let death = if is_next_soon { Duration::ZERO } else { RESTART_DELAY };
        self.start_at = Some(Instant::now() + death);
        Ok(())
    }

    fn start(&mut self) -> Result<(), DemoError> {
        let since = Instant::now();
        self.node.start().map_err(DemoError::Start)?;
        if self.plan.boards == 1 {
            self.restarting = Some(RestartInProgress { since, connections: self.subscriber.connections() });
        }
        Ok(())
    }

    fn add_news(&mut self, what: String) {
        let news = timed(self.begin.elapsed(), &what);
        self.screen.add_news(&news);
        self.news.push(news);
        if self.news.len() > NEWS_MAX {
            self.news.remove(0);
        }
    }

    fn show(&mut self) {
        let totals = &self.books.totals;
        let process = match (self.plan.boards, self.node.running()) {
            (1, 1) => "the node is running".to_owned(),
            (1, _) if self.start_at.is_some() => "the node is DEAD".to_owned(),
            (_, 0) => "finished".to_owned(),
            (boards, running) => format!("{running} of {boards} boards running"),
        };

        let faults = totals.lost + totals.doubled + totals.out_of_order + totals.wrong;
        let sums = format!(
            "sent {}, counted {}, in flight {}; {}, {}",
            grouped(totals.sent),
            grouped(totals.counted),
            grouped(totals.sent.saturating_sub(totals.counted)),
            count(self.kills, "kill"),
            count(faults, "miscount"),
        );

        let shown = self.fridges.all().iter().take(ROWS_MAX);
        let view = TableView {
            title: format!(
                "FogFun demo: {}, QoS {}, {process}",
                count(self.plan.fridges as u64, "fridge"),
                self.plan.qos as u8,
            ),
            page: if self.node.running() > 0 { self.page.as_deref() } else { None },
            rows: shown.filter_map(|fridge| Some((fridge, self.books.account(&fridge.name)?))).collect(),
            more: self.plan.fridges.saturating_sub(ROWS_MAX),
            elapsed: self.begin.elapsed(),
            sums,
            news: &self.news,
        };
        self.screen.show(&view);
    }

    /// Keeps the fridges and the node running until Ctrl-C, so that the user can explore the live page.
    fn stay(&mut self) -> Result<(), DemoError> {
        self.start()?;
        let mut is_announced = false;
        loop {
            self.publish_readings();
            self.serve_clients(Instant::now() + READING_PERIOD)?;
            self.check_alive()?;
            if !is_announced && self.restarting.is_none() {
                is_announced = true;
                if let Some(page) = self.node.page() {
                    self.screen.print(&format!("The node keeps running at {page} until you press Ctrl-C."));
                }
            }
        }
    }

    fn show_result(&mut self) -> Exit {
        self.show();
        let totals = &self.books.totals;
        let is_balanced = totals.is_balanced() && self.stopped_with.is_none();
        let longest = self.restarts.iter().max().copied().unwrap_or_default();
        let milliseconds = |time: &Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let mut words = self.words(is_balanced, longest);
        if let Some(figures) = &self.figures {
            words += &format!("\n{}", figures.words());
        }
        let json = serde_json::json!({
            "balanced": is_balanced, "sent": totals.sent, "counted": totals.counted, "lost": totals.lost,
            "doubled": totals.doubled, "out_of_order": totals.out_of_order, "wrong": totals.wrong,
            "repeated": totals.repeated, "alarms": totals.alarms, "kills": self.kills,
            "dropped_by_broker": self.dropped,
            "restart_ms": self.restarts.iter().map(milliseconds).collect::<Vec<_>>(),
            "stopped_with": self.stopped_with, "benchmark": self.figures,
        });
        self.screen.finish(&words, &json);
        let keeps_up = self.figures.as_ref().is_none_or(|figures| figures.keeps_up);
        if is_balanced && keeps_up { Exit::Done } else { Exit::Failed }
    }

    fn words(&self, is_balanced: bool, longest: Duration) -> String {
        let totals = &self.books.totals;
        let sent = grouped(totals.sent);
        let counted = grouped(totals.counted);
        let kills = count(self.kills, "time");
        let longest = longest.as_millis();

        let mut words = if self.plan.is_benchmark {
            let directory = self.plan.parent_directory();
            let remedy = ", which is in RAM. To measure a disk, set TMPDIR to a directory on it";
            let remark = if ram::holds(&directory) { remedy } else { "" };
            format!("The node stored its data in {}{remark}.\n", directory.display())
        } else if self.kills == 0 {
            "The node was not killed.\n".to_owned()
        } else if self.plan.boards == 1 {
            format!("The node was killed {kills}, and recovered within {longest} ms of each restart.\n")
        } else {
            format!("The active board was killed {kills}, and another took over within {longest} ms.\n")
        };

        if !self.plan.is_benchmark {
            let alarms = count(totals.alarms, "alarm");
            words += &format!("The simulated fridges raised {alarms} for staying too warm.\n");
        }
        if self.plan.qos != Qos::ExactlyOnce {
            let repeated = count(totals.repeated, "record");
            words += &format!("QoS 1 delivered {repeated} twice, recognised by the message id.\n");
        }
        if let Some(end) = &self.stopped_with {
            words += &format!("The node did not stop cleanly at the end: {end}.\n");
        }

        words += &if is_balanced {
            format!(
                "The counts match: {sent} events sent, {counted} counted, each fridge's count went \
                 1, 2, 3 …: none lost, none twice, all in order."
            )
        } else {
            format!(
                "THE COUNTS DO NOT MATCH: {sent} events sent, {counted} counted; {} lost, {} twice, {} out of order, {} wrong.",
                totals.lost, totals.doubled, totals.out_of_order, totals.wrong
            )
        };
        words
    }
}

/// Spreads the kills evenly with some jitter, each just after a burst of readings so that it hits records in
/// flight. The third kill follows the second immediately.
fn kill_times(begin: Instant, time: Duration, kills: u64) -> VecDeque<Instant> {
    let mut times = VecDeque::new();
    for index in 0..kills {
        let part = (index as f64 + 0.3 + 0.4 * fastrand::f64()) / kills as f64;
        let at = match (index, times.back()) {
            (2, Some(second)) => *second + SHORT_LIFE,
            _ => {
                begin
                    + READING_PERIOD * bursts_before(time.mul_f64(part))
                    + BEHIND_A_BURST.mul_f64(fastrand::f64())
            }
        };
        times.push_back(at);
    }
    times
}

fn bursts_before(time: Duration) -> u32 {
    u32::try_from(time.as_millis() / READING_PERIOD.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kills_are_in_order_within_the_time_and_two_in_quick_succession() {
        let begin = Instant::now();
        let time = Duration::from_secs(10);
        for kills in 0..20 {
            let times: Vec<Instant> = kill_times(begin, time, kills).into();
            assert_eq!(times.len() as u64, kills);
            assert!(times.is_sorted());
            assert!(times.iter().all(|at| begin < *at && *at < begin + time));
            if kills >= 3 {
                assert_eq!(times[2] - times[1], SHORT_LIFE);
            }
        }
    }
}
