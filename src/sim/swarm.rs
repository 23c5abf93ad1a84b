//! Swarm testing: a seed draws which kinds of faults are enabled, and how frequent each is.
//!
//! A run with few kinds of faults reaches deeper states than a run with all of them. The whole plan is drawn
//! first, and excluded faults are disabled afterwards. So disabling one fault leaves the rest of the plan
//! unchanged, which makes it possible to shrink a failing run.

use std::collections::BTreeSet;
use std::time::Duration as StdDuration;

use embassy_time::Duration;
use fogfun_core::compute::ComputeMode;
use fogfun_core::limits::{SizeLimits, WorkerLimits, channel_bytes_max};
use fogfun_mqtt::fake_broker::BrokerSettings;
use fogfun_store::{CompressionMode, StoreLimits};

use super::simulation::planted_mistakes::PlantedMistake;
use super::simulation::{FaultPlan, SimulationPlan, below};

/// A kind of fault that a seed may draw.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Trouble {
    /// The board crashes at one of its outputs.
    Crash,
    /// The operator stops the board and starts it again.
    Stop,
    /// The board crashes during a write, a sync or a rename.
    StoreCrash,
    /// A connection breaks.
    Disconnect,
    /// A broken connection loses the bytes in transit.
    LostTail,
    /// The broker restarts and keeps its sessions.
    BrokerRestart,
    /// A write or sync fails once.
    StoreFailure,
    /// The disk is full or read-only for a while.
    DiskRefusal,
    /// A bit of synced data reads wrong while the board runs.
    RottenBit,
    /// The base is full for a while.
    FullBase,
    /// The wall clock jumps between starts, and is synchronised late or never.
    ClockJump,
    /// The broker resends PUBLISH although only PUBCOMP is missing, as Mosquitto does.
    BrokerRepeat,
    /// The broker trusts the DUP flag and reports packet ids that are in use, as EMQX does.
    TrustedDup,
    /// A function is slow.
    SlowFunction,
    /// A power failure garbles the data that was being written.
    GarbledSector,
    /// Memory, epochs, channels, segments and the log are tiny.
    TinyLimits,
    /// The board has several workers, and their number changes at each start.
    ManyWorkers,
    /// Functions fail and panic.
    FailingFunction,
    /// Functions run in another process and are called over HTTP.
    RemoteFunction,
    /// Calls of remote functions and requests of HTTP egresses fail, time out or get invalid replies;
    /// sometimes all fail for a while.
    EndpointFailure,
    /// The broker loses the egress session.
    LostSession,
    /// The broker crashes and restores an older save of the ingress session.
    RestoredSave,
    /// The broker keeps the ingress session and forgets its subscriptions.
    ForgottenSubscription,
    /// The ingress is renamed for a while.
    RenamedIngress,
    /// Ingress and egress share one session, from the start or from the middle of the run.
    OneSession,
    /// Records exceed the ingress's size limit.
    OversizedRecord,
    /// The broker's queues are so short that it drops records, which it counts.
    FullQueue,
    /// Many records arrive at workers with little memory.
    Flood,
    /// Devices publish records that are unreadable or always fail, and there is little room for dead letters.
    Garbage,
    /// Some records come over HTTP, and clients retry until the node confirms them.
    Post,
    /// The operator sets states and retries dead letters; the subscriber stops reading.
    Meddler,
    /// The network between two boards, or between one board and all others, fails in one direction or both.
    Cable,
    /// One board of a cluster cannot reach the broker, for a while or permanently.
    NoBroker,
    /// One board of a cluster is suspended while the others continue.
    Freeze,
    /// The disks of a cluster are slow.
    SlowCard,
    /// A board's CONNECT reaches the broker after another board has taken over.
    HangingConnect,
    /// One board of a cluster loses its disk and restarts with an empty one.
    LostCard,
    /// The log of a stopped member loses its end, of which only one other board has a copy.
    LostLogEnd,
    /// The majority of boards is lost. A survivor is recovered, and the others return, perhaps with old data.
    LostMajority,
    /// The operator recovers an isolated board, although the majority is still active.
    MistakenRecovery,
    /// The operator restores a snapshot on one board while the others keep running.
    Restore,
    /// One more board starts with a copy of a standby's disk, and misses the original at its start.
    ClonedCard,
}

impl Trouble {
    /// All kinds of faults, in the order in which shrinking tries to disable them.
    pub const ALL: [Self; 42] = {
        let mut all = [Self::Crash; 42];
        let mut at = 0;
        while at < all.len() {
            all[at] = Self::NAMED[at].0;
            at += 1;
        }
        all
    };

    /// Every fault with its name on the command line, in the order of [`ALL`](Self::ALL).
    const NAMED: [(Self, &'static str); 42] = [
        (Self::Restore, "restore"),
        (Self::MistakenRecovery, "mistaken-recovery"),
        (Self::ClonedCard, "cloned-card"),
        (Self::LostMajority, "lost-majority"),
        (Self::LostLogEnd, "lost-log-end"),
        (Self::OneSession, "one-session"),
        (Self::Meddler, "meddler"),
        (Self::Garbage, "garbage"),
        (Self::Post, "post"),
        (Self::Flood, "flood"),
        (Self::FullQueue, "full-queue"),
        (Self::RestoredSave, "restored-save"),
        (Self::OversizedRecord, "oversized-record"),
        (Self::LostSession, "lost-session"),
        (Self::ForgottenSubscription, "forgotten-subscription"),
        (Self::RenamedIngress, "renamed-ingress"),
        (Self::FailingFunction, "failing-function"),
        (Self::EndpointFailure, "endpoint-failure"),
        (Self::RemoteFunction, "remote-function"),
        (Self::ClockJump, "clock-jump"),
        (Self::SlowFunction, "slow-function"),
        (Self::GarbledSector, "garbled-sector"),
        (Self::RottenBit, "rotten-bit"),
        (Self::FullBase, "full-base"),
        (Self::DiskRefusal, "disk-refusal"),
        (Self::StoreFailure, "store-failure"),
        (Self::BrokerRestart, "broker-restart"),
        (Self::BrokerRepeat, "broker-repeat"),
        (Self::TrustedDup, "trusted-dup"),
        (Self::LostTail, "lost-tail"),
        (Self::Disconnect, "disconnect"),
        (Self::LostCard, "lost-card"),
        (Self::HangingConnect, "hanging-connect"),
        (Self::SlowCard, "slow-card"),
        (Self::Freeze, "freeze"),
        (Self::NoBroker, "no-broker"),
        (Self::Cable, "cable"),
        (Self::ManyWorkers, "many-workers"),
        (Self::TinyLimits, "tiny-limits"),
        (Self::Stop, "stop"),
        (Self::StoreCrash, "store-crash"),
        (Self::Crash, "crash"),
    ];

    /// The fault's name on the command line.
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::NAMED.into_iter().find(|(trouble, _)| *trouble == self).map_or("", |(_, name)| name)
    }

    /// Returns the fault with this [`name`](Self::name).
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|trouble| trouble.name() == name)
    }
}

/// Draws the plan of a seed, and disables the faults in `without`.
pub fn plan(seed: u64, without: &BTreeSet<Trouble>) -> SimulationPlan {
    let mut random = fastrand::Rng::with_seed(seed);
    let workers_max = [1, 2, 3, 4][below(&mut random, 4)];
    let mut plan = SimulationPlan {
        seed,
        boards: 1,
        compute: ComputeMode::Leader,
        workers: 1..=workers_max,
        limits: WorkerLimits {
            memory_bytes: [MEMORY_BYTES_LITTLE, 1024 * 1024, LARGE_BYTES][below(&mut random, 3)],
            epoch_bytes: [2 * 1024, 64 * 1024, 1024 * 1024][below(&mut random, 3)],
            sizes: SizeLimits { effects_bytes: 16 * 1024, ..SizeLimits::DEFAULT },
            calls_bytes: 16 * 1024 * 1024,
            usual_reply_bytes: 512 * 1024,
            channel_bytes: [300, 4 * 1024, 64 * 1024][below(&mut random, 3)],
            messages_max: 100_000,
            dead_letters_max: 10_000,
            dead_letter_bytes_max: 16 * 1024 * 1024,
            dead_letter_share_bytes: 256 * 1024 * 1024,
            backlog_bytes_max: 16 * 1024 * 1024,
            attempts_max: 3,
            backoff_min: StdDuration::from_millis(1),
            backoff_max: StdDuration::from_millis(50),
        },
        store: StoreLimits {
            segment_bytes: [4 * 1024, 64 * 1024][below(&mut random, 2)],
            log_bytes_max: [8 * 1024, 256 * 1024][below(&mut random, 2)],
            fold_keys: [3, 2000][below(&mut random, 2)],
            compression: if seed.is_multiple_of(2) { CompressionMode::Lz4 } else { CompressionMode::None },
        },
        pause: Duration::from_millis([0, 0, 20][below(&mut random, 3)]),
        late: Duration::MIN,
        crash_one_in: [0, 300, 3_000][below(&mut random, 3)],
        store_crash_one_in: [0, 20, 200][below(&mut random, 3)],
        disconnect_one_in: [0, 0, 200][below(&mut random, 3)],
        delay_max: Duration::from_micros([20, 500, 20_000][below(&mut random, 3)]),
        faults: faults(&mut random),
        mistake: PlantedMistake::None,
    };
    let mut random = fastrand::Rng::with_seed(seed ^ 0xb0a2d5);
    plan.faults.cables_fail_one_in = [0, 50, 500][below(&mut random, 3)];
    plan.faults.freezes_one_in = [0, 0, 1_000][below(&mut random, 3)];
    plan.faults.disk_time_max = Duration::from_millis([0, 20, 500][below(&mut random, 3)]);
    plan.faults.hangs_one_in = [0, 0, 3][below(&mut random, 3)];
    plan.faults.disk_hangs_one_in = [0, 0, 100][below(&mut random, 3)];
    plan.faults.disks_lost_one_in = [0, 0, 5][below(&mut random, 3)];
    plan.faults.routes_lost_one_in = [0, 0, 20][below(&mut random, 3)];
    plan.faults.route_stays_lost = below(&mut random, 3) == 0;
    plan.faults.endpoint_stays_lost = random.bool();
    plan.faults.broker.trusts_dup = fastrand::Rng::with_seed(seed ^ 0xd0b1e).bool();
    if plan.pause > Duration::MIN {
        plan.late = Duration::from_millis([0, 200, 2_000][below(&mut random, 3)]);
    }
    for &trouble in without {
        leave_out(&mut plan, trouble);
    }
    plan.fit_memory();
    plan
}

impl SimulationPlan {
    /// Fits the limits to the memory, as a node does: a start reads the log into memory, and a worker must be
    /// able to receive the full channels of all others.
    pub(super) fn fit_memory(&mut self) {
        let limits = &mut self.limits;
        let memory_bytes = (limits.memory_bytes * self.workers.end()) as u64;
        self.store.log_bytes_max = self.store.log_bytes_max.min(memory_bytes);
        let channel_bytes_max = channel_bytes_max(limits.memory_bytes, *self.workers.end());
        limits.channel_bytes = limits.channel_bytes.min(channel_bytes_max);
    }
}

fn faults(random: &mut fastrand::Rng) -> FaultPlan {
    let faults = FaultPlan {
        broker: BrokerSettings { publishes_after_pubrel: random.bool(), ..BrokerSettings::default() },
        loses_tails: random.bool(),
        broker_restart_one_in: [0, 0, 200][below(random, 3)],
        store_fails_one_in: [0, 0, 30][below(random, 3)],
        disk_refuses_one_in: [0, 0, 100][below(random, 3)],
        clock_jumps: random.bool(),
        slow_one_in: [0, 0, 50][below(random, 3)],
        garbles_sectors: random.bool(),
        endpoint_fails_one_in: [0, 20, 3][below(random, 3)],
        rots_one_in: [0, 0, 20][below(random, 3)],
        base_full_one_in: [0, 0, 50][below(random, 3)],
        stops_one_in: [0, 0, 2_000][below(random, 3)],
        ..FaultPlan::default()
    };
    FaultPlan { syncs_late: faults.clock_jumps, ..faults }
}

fn leave_out(plan: &mut SimulationPlan, trouble: Trouble) {
    let faults = &mut plan.faults;
    match trouble {
        Trouble::Crash => plan.crash_one_in = 0,
        Trouble::StoreCrash => plan.store_crash_one_in = 0,
        Trouble::Stop => faults.stops_one_in = 0,
        Trouble::Disconnect => plan.disconnect_one_in = 0,
        Trouble::LostTail => faults.loses_tails = false,
        Trouble::BrokerRestart => faults.broker_restart_one_in = 0,
        Trouble::StoreFailure => faults.store_fails_one_in = 0,
        Trouble::DiskRefusal => faults.disk_refuses_one_in = 0,
        Trouble::RottenBit => faults.rots_one_in = 0,
        Trouble::FullBase => faults.base_full_one_in = 0,
        Trouble::ClockJump => {
            faults.clock_jumps = false;
            faults.syncs_late = false;
        }
        Trouble::BrokerRepeat => faults.broker.publishes_after_pubrel = false,
        Trouble::TrustedDup => faults.broker.trusts_dup = false,
        Trouble::SlowFunction => faults.slow_one_in = 0,
        Trouble::EndpointFailure => {
            faults.endpoint_fails_one_in = 0;
            faults.endpoint_stays_lost = false;
        }
        Trouble::GarbledSector => faults.garbles_sectors = false,
        Trouble::TinyLimits => {
            plan.limits.memory_bytes = LARGE_BYTES;
            plan.limits.epoch_bytes = 1024 * 1024;
            plan.limits.channel_bytes = 64 * 1024;
            plan.store = StoreLimits {
                segment_bytes: 64 * 1024,
                log_bytes_max: 256 * 1024,
                fold_keys: 2000,
                ..plan.store
            };
        }
        Trouble::ManyWorkers => plan.workers = 1..=1,
        Trouble::Cable => faults.cables_fail_one_in = 0,
        Trouble::NoBroker => {
            faults.routes_lost_one_in = 0;
            faults.route_stays_lost = false;
        }
        Trouble::Freeze => faults.freezes_one_in = 0,
        Trouble::SlowCard => {
            faults.disk_time_max = Duration::MIN;
            faults.disk_hangs_one_in = 0;
        }
        Trouble::HangingConnect => faults.hangs_one_in = 0,
        Trouble::LostCard => faults.disks_lost_one_in = 0,
        // The workload injects these faults, not the plan.
        Trouble::FailingFunction
        | Trouble::RemoteFunction
        | Trouble::LostSession
        | Trouble::ForgottenSubscription
        | Trouble::RenamedIngress
        | Trouble::OneSession
        | Trouble::RestoredSave
        | Trouble::OversizedRecord
        | Trouble::FullQueue
        | Trouble::Flood
        | Trouble::Garbage
        | Trouble::Post
        | Trouble::Meddler
        | Trouble::LostLogEnd
        | Trouble::LostMajority
        | Trouble::MistakenRecovery
        | Trouble::ClonedCard
        | Trouble::Restore => {}
    }
}

const LARGE_BYTES: usize = 16 * 1024 * 1024;
/// The memory of a small worker. One invocation's effects may take a quarter of it.
pub(super) const MEMORY_BYTES_LITTLE: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_left_out_changes_nothing_else() {
        for seed in 0..50 {
            let whole = plan(seed, &BTreeSet::new());
            let calm = plan(seed, &BTreeSet::from([Trouble::Crash]));
            assert_eq!(calm.crash_one_in, 0);
            let put_back = SimulationPlan { crash_one_in: whole.crash_one_in, ..calm };
            assert_eq!(format!("{put_back:?}"), format!("{whole:?}"));
        }
    }

    #[test]
    fn every_trouble_has_a_name_of_its_own() {
        let names: BTreeSet<_> = Trouble::ALL.iter().map(|trouble| trouble.name()).collect();
        assert_eq!(names.len(), Trouble::ALL.len());
        assert!(Trouble::ALL.into_iter().all(|trouble| Trouble::named(trouble.name()) == Some(trouble)));
    }
}
