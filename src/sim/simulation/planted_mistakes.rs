//! Mistakes that are planted in the shell, one at a time, to test the checkers: each must be found.
//!
//! The state machines stay unchanged. The shell alters what passes between them, so that the board behaves as
//! if a state machine had the bug.

use std::collections::BTreeMap;

use fogfun_core::connector::io::TimerHold;
use fogfun_core::state::epoch::Epoch;
use fogfun_core::state::frame::{FrameBuilder, read_sections};
use fogfun_core::state::key::{HTTP_OUTBOX, Key, KeyKind};
use fogfun_core::state::value::{TimerCancellationTag, decode_closed_window, decode_timer_tag};
use fogfun_kafka::fake_broker::KafkaMistake;
use fogfun_store::fake::disk::IgnoredSyncs;
use fogfun_worker::io::{CatchUpItem, ChannelItem, ConnectorIndex, WorkerIndex, WorkerInput};

use crate::database::DeliveryMistake;
use crate::web_server::EgressMistake as HttpMistake;

mod channels;
mod wire;

use channels::ChannelMistakes;
use wire::WireMistakes;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum PlantedMistake {
    #[default]
    None,
    /// Frames omit all puts of this kind.
    Forgets(KeyKind),
    /// Frames omit all deletes of this kind.
    Keeps(KeyKind),
    /// Changes of this kind move to the next frame, outside the cut.
    Defers(KeyKind),
    /// The sections of all workers but the first move to the next frame.
    TearsFrame,
    /// Every epoch without a result may be cut late.
    DefersAwaited,
    /// An epoch that nothing waits for is never cut.
    ForgetsLateCut,
    BarrierOvertakes,
    /// Messages overtake barriers on their channel.
    BarrierLags,
    /// The store reports a sync before it has started to write.
    AnswersBeforeSync,
    /// Sessions treat a session entry as durable as soon as they have emitted it.
    TellsRecordsBeforeSync,
    /// PUBREC counts as PUBCOMP, which frees the packet id too early.
    FreesPacketId,
    /// Syncs of this kind do nothing.
    Skips(IgnoredSyncs),
    /// Syncs do nothing during recovery.
    StartTrusts,
    /// A frame does not carry what arrived between the worker's cut and the channel's barrier.
    ForgetsLate,
    /// A channel's credit waits for a message in the same direction, so two bounded queues deadlock.
    CreditWaits,
    ReversesBatch,
    /// Some messages come to a worker that does not own their address.
    Misroutes,
    /// A record equal to the last one with its packet id counts as a duplicate, however old that one is.
    GuardOutlives,
    /// A session sets DUP when it resends on a new connection, to a broker that trusts the flag.
    ResendsWithDup,
    /// PUBREC 0x91, "packet identifier in use", counts as a refusal though the broker has the record.
    InUseIsRefusal,
    /// Acknowledgements from a lost session count for records with the same packet ids in the next session.
    HearsOldSession,
    /// A session does not subscribe again if the broker has kept the session.
    TrustsSession,
    /// Sessions that were removed from `module.yaml` stay at their brokers, and resume if the name returns.
    TrustsFormer,
    /// Each worker uses the whole board's memory as its bound.
    SharesNoMemory,
    /// The node does not log which records may have been lost with a session.
    HidesLosses,
    /// The workers never learn that the log is full.
    IgnoresFullLog,
    /// An HTTP client gets its confirmation as soon as a worker receives the record.
    AnswersPostsEarly,
    /// A batch that timed out is sent again whole.
    RepeatsSlowBatch,
    /// A program that hangs is not replaced.
    KeepsHungProgram,
    /// A program that hangs is replaced, but the message is not blamed, so it is never quarantined.
    BlamesNoMessage,
    /// Each call that the end of a program breaks uses an attempt, and is then repeated beside the others.
    BlamesBystanders,
    /// A replica that leaves its probes unanswered keeps its calls.
    TrustsSilentReplica,
    /// Reads trust a key group without a check of its sum.
    TrustsBase,
    /// A board keeps damage to itself.
    HidesDamage,
    /// The leader treats an entry as committed when its own disk has it.
    PublishesOwnSync,
    /// A board acknowledges entries before it has started to write them.
    SaysBeforeSync,
    /// A deposed leader treats all its proposals as committed.
    CommitsAsFollower,
    /// A fold includes uncommitted entries.
    FoldsUncommitted,
    /// Workers are notified of a fold that ends before the entries from which they were built.
    FoldsBelowStart,
    /// A board checks its leadership before it connects to a broker, but not again after the broker's answer.
    ConnectsLate,
    /// A new leader does not continue from the previous leader's runtime time.
    ForgetsTime,
    /// A late synchronisation adds the downtime to runtime time, also for what began after the start.
    AgesFreshData,
    /// Frames omit that a timer was cancelled in its mailbox.
    ForgetsCancellation,
    /// Frames omit that a closed window has overtaken other messages, and is handled.
    ForgetsTombstone,
    /// Frames omit the replies to requests with an idempotency key.
    ForgetsReplies,
    /// A schedule's progress moves to the frame after that of its tick.
    NotesTickLate,
    /// Frames omit the progress of schedules.
    ForgetsTicks,
    /// A guessed time counts as synchronised.
    TrustsGuess,
    /// A page of ids from another worker lacks its last one.
    ShortensPage,
    /// After a start, only worker 0 holds its timers back.
    FiresBeforeRecords,
    /// After a start, worker 0 does not learn when the overdue timers of the other workers were due.
    SortsOwnTimersOnly,
    /// After a start, a worker does not learn which messages of other workers follow from live records.
    HoldsLiveTimers,
    /// A fold loses the term of the last folded entry.
    PositionWithoutTerm,
    /// A member whose log has lost its end votes as if the log were whole.
    ForgetsLogEnd,
    /// A fold loses the board's vote, so the board can vote twice in a term.
    VoteFreed,
    /// An answer to an old heartbeat counts for a new one.
    LateYes,
    /// A board answers admin requests without a leadership check.
    AnswersAlone,
    /// Sessions treat a session entry as committed when the leader's own disk has it.
    AcksAlone,
    /// A board starts an operation without a leadership check.
    OperatesAfterUnknown,
    /// A fold runs past a checkpoint.
    PassesCheckpoint,
    /// One board of a cluster stores a wrong value with valid checksums.
    ChangesBase,
    /// The first part of a copied base counts as the whole base.
    HalfACopy,
    /// A copied base gets the position that was read with its last part instead of its first.
    CopyBehindFold,
    /// Lost boards that return ignore that the others have recovered without them.
    RecoveredAndBack,
    /// After a recovery, message ids keep their prefix, and each start skips the same count of numbers.
    IdsAgain,
    /// A majority that stayed active yields to a board that was recovered by mistake.
    MistakeWins,
    /// A restored board never learns that the other boards were emptied.
    WaitsForEver,
    /// A board looks for a twin only at its start.
    SeeksTwinOnlyAtStart,
    /// A leader that cannot reach the broker stays leader, although another board can.
    ServesWithoutBroker,
    /// A leader that cannot reach the remote functions stays leader, although another board can.
    ServesWithoutFunctions,
    /// A helper's reply to a leader of an earlier term counts for the call with the same number.
    TakesOlderTerm,
    /// A board with another module gets calls, and its replies count.
    TakesOtherModule,
    /// A reply that arrives twice is applied twice.
    TakesReplyTwice,
    /// A late reply is applied, although its request has gone to another board.
    TakesLateReply,
    /// An egress deletes a question one frame after the one that stores its answer.
    DeletesQuestionLate,
    /// A request without an answer counts as refused, although the server may have taken it.
    CallsSilenceRejected,
    Kafka(KafkaMistake),
    Http(HttpMistake),
    Delivery(DeliveryMistake),
    Listener(ListenerMistake),
}

/// A planted mistake of the listener. Those that concern its frames are other kinds of [`PlantedMistake`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ListenerMistake {
    /// PUBACK leaves as soon as its PUBLISH is read.
    AcknowledgesAtReading,
    /// The PUBACKs of one turn leave in reverse order.
    ReversesAnswers,
    /// Records leave before their sync.
    PublishesUncommitted,
    /// Records are handed to a socket that takes none.
    IgnoresFullSocket,
    /// A connection that has waited counts as having reached a board just now.
    AdmitsOutdated,
    /// The list of connected subscribers is not stored.
    ForgetsRoster,
    /// A subscriber that has left stays in the stored list.
    KeepsRoster,
    /// A CONNECT is admitted without a leadership check.
    AnswersFromOldSession,
    /// A leader that has lost its majority keeps its process, and with it its connections.
    ServesWithoutMajority,
}

impl PlantedMistake {
    /// The mistakes that `fogfun sim --plant` accepts, by name.
    pub const NAMED: [(&'static str, Self); 120] = [
        ("acknowledges-before-sync", Self::AnswersBeforeSync),
        ("believes-record-before-sync", Self::TellsRecordsBeforeSync),
        ("forgets-late-messages", Self::ForgetsLate),
        ("frees-packet-id-early", Self::FreesPacketId),
        ("accepted-outside-the-cut", Self::Defers(KeyKind::Accepted)),
        ("outbox-outside-the-cut", Self::Defers(KeyKind::Outbox)),
        ("defers-awaited", Self::DefersAwaited),
        ("forgets-late-cut", Self::ForgetsLateCut),
        ("tears-frame", Self::TearsFrame),
        ("start-trusts-without-sync", Self::StartTrusts),
        ("guard-outlives", Self::GuardOutlives),
        ("resends-with-dup", Self::ResendsWithDup),
        ("in-use-is-refusal", Self::InUseIsRefusal),
        ("hears-old-session", Self::HearsOldSession),
        ("trusts-session", Self::TrustsSession),
        ("trusts-former", Self::TrustsFormer),
        ("hides-losses", Self::HidesLosses),
        ("shares-no-memory", Self::SharesNoMemory),
        ("ignores-full-log", Self::IgnoresFullLog),
        ("answers-posts-early", Self::AnswersPostsEarly),
        ("repeats-slow-batch", Self::RepeatsSlowBatch),
        ("keeps-hung-program", Self::KeepsHungProgram),
        ("blames-no-message", Self::BlamesNoMessage),
        ("blames-bystanders", Self::BlamesBystanders),
        ("trusts-silent-replica", Self::TrustsSilentReplica),
        ("trusts-base", Self::TrustsBase),
        ("hides-damage", Self::HidesDamage),
        ("serves-without-functions", Self::ServesWithoutFunctions),
        ("publishes-own-sync", Self::PublishesOwnSync),
        ("says-before-sync", Self::SaysBeforeSync),
        ("commits-as-follower", Self::CommitsAsFollower),
        ("folds-uncommitted", Self::FoldsUncommitted),
        ("folds-below-start", Self::FoldsBelowStart),
        ("connects-late", Self::ConnectsLate),
        ("forgets-time", Self::ForgetsTime),
        ("ages-fresh-data", Self::AgesFreshData),
        ("forgets-cancellation", Self::ForgetsCancellation),
        ("forgets-tombstone", Self::ForgetsTombstone),
        ("forgets-replies", Self::ForgetsReplies),
        ("notes-tick-late", Self::NotesTickLate),
        ("forgets-ticks", Self::ForgetsTicks),
        ("trusts-guess", Self::TrustsGuess),
        ("shortens-page", Self::ShortensPage),
        ("fires-before-records", Self::FiresBeforeRecords),
        ("sorts-own-timers-only", Self::SortsOwnTimersOnly),
        ("holds-live-timers", Self::HoldsLiveTimers),
        ("mark-without-term", Self::PositionWithoutTerm),
        ("forgets-log-end", Self::ForgetsLogEnd),
        ("vote-freed", Self::VoteFreed),
        ("late-yes", Self::LateYes),
        ("answers-alone", Self::AnswersAlone),
        ("acks-alone", Self::AcksAlone),
        ("operates-after-unknown", Self::OperatesAfterUnknown),
        ("snapshot-passed", Self::PassesCheckpoint),
        ("changes-base", Self::ChangesBase),
        ("half-a-copy", Self::HalfACopy),
        ("copy-behind-fold", Self::CopyBehindFold),
        ("recovered-and-back", Self::RecoveredAndBack),
        ("ids-again", Self::IdsAgain),
        ("mistake-wins", Self::MistakeWins),
        ("waits-for-ever", Self::WaitsForEver),
        ("seeks-twin-only-at-start", Self::SeeksTwinOnlyAtStart),
        ("serves-without-broker", Self::ServesWithoutBroker),
        ("takes-older-term", Self::TakesOlderTerm),
        ("takes-other-module", Self::TakesOtherModule),
        ("takes-reply-twice", Self::TakesReplyTwice),
        ("takes-late-reply", Self::TakesLateReply),
        ("credit-waits", Self::CreditWaits),
        ("reverses-batch", Self::ReversesBatch),
        ("misroutes", Self::Misroutes),
        ("barrier-overtakes", Self::BarrierOvertakes),
        ("barrier-lags", Self::BarrierLags),
        ("never-syncs", Self::Skips(IgnoredSyncs::Always)),
        ("never-syncs-directory", Self::Skips(IgnoredSyncs::OfDirectory)),
        ("forgets-state", Self::Forgets(KeyKind::State)),
        ("forgets-mailbox", Self::Forgets(KeyKind::Mailbox)),
        ("forgets-outbox", Self::Forgets(KeyKind::Outbox)),
        ("forgets-delayed", Self::Forgets(KeyKind::Delayed)),
        ("forgets-dropped", Self::Forgets(KeyKind::Dropped)),
        ("keeps-mailbox", Self::Keeps(KeyKind::Mailbox)),
        ("keeps-delayed", Self::Keeps(KeyKind::Delayed)),
        ("kafka-forgets-batch", Self::Kafka(KafkaMistake::ForgetsBatch)),
        ("kafka-overlaps-batches", Self::Kafka(KafkaMistake::OverlapsBatches)),
        ("kafka-skips-read-back", Self::Kafka(KafkaMistake::SkipsReadBack)),
        ("kafka-restamps-repeat", Self::Kafka(KafkaMistake::RestampsRepeat)),
        ("kafka-keeps-producer-id", Self::Kafka(KafkaMistake::KeepsProducerId)),
        ("kafka-sends-wrong-time", Self::Kafka(KafkaMistake::SendsWrongTime)),
        ("kafka-sends-as-follower", Self::Kafka(KafkaMistake::SendsAsFollower)),
        ("kafka-defers-offsets", Self::Kafka(KafkaMistake::DefersOffsets)),
        ("kafka-starts-late", Self::Kafka(KafkaMistake::StartsLate)),
        ("kafka-rereads-batch", Self::Kafka(KafkaMistake::RereadsBatch)),
        ("kafka-reads-aborted", Self::Kafka(KafkaMistake::ReadsAborted)),
        ("kafka-hides-gap", Self::Kafka(KafkaMistake::HidesGap)),
        ("kafka-ignores-intake", Self::Kafka(KafkaMistake::IgnoresIntake)),
        ("question-outlives-answer", Self::DeletesQuestionLate),
        ("question-rejects-silence", Self::CallsSilenceRejected),
        ("http-renews-key", Self::Http(HttpMistake::RenewsKey)),
        ("http-trusts-silence", Self::Http(HttpMistake::TrustsSilence)),
        ("http-shares-times", Self::Http(HttpMistake::SharesTimes)),
        ("database-renews-key", Self::Delivery(DeliveryMistake::RenewsKey)),
        ("database-reverses-batch", Self::Delivery(DeliveryMistake::ReversesBatch)),
        ("database-trusts-failure", Self::Delivery(DeliveryMistake::TrustsFailure)),
        ("database-gives-up", Self::Delivery(DeliveryMistake::GivesUp)),
        ("database-hides-refusal", Self::Delivery(DeliveryMistake::HidesRefusal)),
        ("listener-acknowledges-at-reading", Self::Listener(ListenerMistake::AcknowledgesAtReading)),
        ("listener-reverses-answers", Self::Listener(ListenerMistake::ReversesAnswers)),
        ("listener-publishes-uncommitted", Self::Listener(ListenerMistake::PublishesUncommitted)),
        ("listener-ignores-full-socket", Self::Listener(ListenerMistake::IgnoresFullSocket)),
        ("listener-admits-outdated", Self::Listener(ListenerMistake::AdmitsOutdated)),
        ("listener-forgets-roster", Self::Listener(ListenerMistake::ForgetsRoster)),
        ("listener-keeps-roster", Self::Listener(ListenerMistake::KeepsRoster)),
        ("listener-forgets-session", Self::Forgets(KeyKind::Client)),
        ("listener-forgets-subscription", Self::Forgets(KeyKind::Filter)),
        ("listener-forgets-handshake", Self::Forgets(KeyKind::Held)),
        ("listener-forgets-queue", Self::Forgets(KeyKind::Queued)),
        ("listener-commits-record-before-copies", Self::Defers(KeyKind::Queued)),
        ("listener-forgets-retained", Self::Forgets(KeyKind::Retained)),
        ("listener-sends-old-value-last", Self::Defers(KeyKind::Retained)),
        ("listener-answers-from-old-session", Self::Listener(ListenerMistake::AnswersFromOldSession)),
        ("listener-serves-without-majority", Self::Listener(ListenerMistake::ServesWithoutMajority)),
    ];

    pub fn named(name: &str) -> Option<Self> {
        Self::NAMED.into_iter().find(|(of, _)| *of == name).map(|(_, mistake)| mistake)
    }

    pub fn name(self) -> Option<&'static str> {
        Self::NAMED.into_iter().find(|(_, mistake)| *mistake == self).map(|(name, _)| name)
    }

    /// Whether the mistake shows only in a cluster.
    pub(crate) fn is_of_boards(self) -> bool {
        matches!(
            self,
            Self::PublishesOwnSync
                | Self::SaysBeforeSync
                | Self::CommitsAsFollower
                | Self::FoldsUncommitted
                | Self::FoldsBelowStart
                | Self::ConnectsLate
                | Self::ForgetsTime
                | Self::PositionWithoutTerm
                | Self::ForgetsLogEnd
                | Self::VoteFreed
                | Self::LateYes
                | Self::AnswersAlone
                | Self::AcksAlone
                | Self::OperatesAfterUnknown
                | Self::PassesCheckpoint
                | Self::ChangesBase
                | Self::HalfACopy
                | Self::CopyBehindFold
                | Self::RecoveredAndBack
                | Self::IdsAgain
                | Self::MistakeWins
                | Self::WaitsForEver
                | Self::SeeksTwinOnlyAtStart
                | Self::ServesWithoutBroker
                | Self::ServesWithoutFunctions
                | Self::HidesDamage
                | Self::Kafka(KafkaMistake::SendsAsFollower)
                | Self::Listener(
                    ListenerMistake::AnswersFromOldSession | ListenerMistake::ServesWithoutMajority
                )
        ) || self.is_of_helpers()
    }

    /// Whether the mistake shows only with `--compute all`.
    pub(crate) fn is_of_helpers(self) -> bool {
        matches!(
            self,
            Self::TakesOlderTerm | Self::TakesOtherModule | Self::TakesReplyTwice | Self::TakesLateReply
        )
    }

    /// Whether the mistake alters the sections of frames.
    fn is_of_frames(self) -> bool {
        matches!(
            self,
            Self::Forgets(_)
                | Self::Keeps(_)
                | Self::Defers(_)
                | Self::TearsFrame
                | Self::ForgetsLate
                | Self::ForgetsCancellation
                | Self::ForgetsTombstone
                | Self::ForgetsReplies
                | Self::DeletesQuestionLate
                | Self::Kafka(KafkaMistake::ForgetsBatch | KafkaMistake::DefersOffsets)
        )
    }

    /// Which syncs do nothing during recovery.
    pub(super) fn lie_at_start(self) -> IgnoredSyncs {
        match self {
            Self::Skips(lie) => lie,
            Self::StartTrusts => IgnoredSyncs::Always,
            _ => IgnoredSyncs::Never,
        }
    }

    /// Which syncs do nothing while the board runs.
    pub(super) fn lie(self) -> IgnoredSyncs {
        match self {
            Self::Skips(lie) => lie,
            _ => IgnoredSyncs::Never,
        }
    }
}

/// The state of a planted mistake on one board. A crash resets what the process would lose.
#[derive(Default)]
pub(super) struct MistakeState {
    /// The last frame's proven pair, while the downtime is unknown.
    pub(super) awaited_proof: Option<(u64, u64)>,
    deferred: BTreeMap<WorkerIndex, BTreeMap<Vec<u8>, Option<Vec<u8>>>>,
    pub(super) channels: ChannelMistakes,
    pub(super) wire: WireMistakes,
    /// Whether the latest step of a fold completed it.
    pub(super) has_folded: bool,
    /// Session entries that the mistake has not reported as synced yet.
    pub(super) records: Vec<(WorkerIndex, ConnectorIndex, u64)>,
}

impl MistakeState {
    /// Alters a worker's sections on their way to the node.
    pub(super) fn sections(
        &mut self,
        mistake: PlantedMistake,
        worker: WorkerIndex,
        sections: Vec<u8>,
    ) -> Vec<u8> {
        let (mistake, only) = match mistake {
            PlantedMistake::NotesTickLate => (PlantedMistake::Defers(KeyKind::Accepted), Some(0)),
            PlantedMistake::ForgetsTicks => (PlantedMistake::Forgets(KeyKind::Accepted), Some(0)),
            other => (other, None),
        };
        // Schedules store their progress under incarnation 0, which no MQTT session has.
        let is_spared = |key: &[u8]| matches!((Key::decode(key), only), (Some(Key::Accepted { incarnation, .. }), Some(only)) if incarnation != only);
        let is_touched = |kind: KeyKind, key: &[u8], is_delete: bool| match mistake {
            PlantedMistake::Kafka(mistake) => {
                let of = if mistake == KafkaMistake::ForgetsBatch { "sim/out" } else { "sim/in" };
                kind == KeyKind::Accepted && Key::decode(key).and_then(|key| key.session()) == Some(of)
            }
            PlantedMistake::DeletesQuestionLate => {
                is_delete && matches!(Key::decode(key), Some(Key::Outbox { incarnation: HTTP_OUTBOX, .. }))
            }
            PlantedMistake::Forgets(forgotten) => kind == forgotten && !is_delete,
            PlantedMistake::Keeps(kept) => kind == kept && is_delete,
            PlantedMistake::Defers(deferred) => kind == deferred,
            PlantedMistake::TearsFrame => worker != WorkerIndex(0),
            _ => false,
        };
        if !mistake.is_of_frames() {
            return sections;
        }
        let is_deferring = matches!(
            mistake,
            PlantedMistake::Defers(_)
                | PlantedMistake::TearsFrame
                | PlantedMistake::DeletesQuestionLate
                | PlantedMistake::Kafka(KafkaMistake::DefersOffsets)
        );
        let mut changes = self.deferred.remove(&worker).unwrap_or_default();
        let mut deferred = BTreeMap::new();
        let read = read_sections(&sections, |key, value| {
            let kind = KeyKind::ALL.into_iter().find(|kind| key.get(KIND_AT) == Some(&(*kind as u8)));
            let value = value.map(<[u8]>::to_vec);
            if is_spared(key) || !kind.is_some_and(|kind| is_touched(kind, key, value.is_none())) {
                changes.insert(key.to_vec(), value);
            } else if is_deferring {
                deferred.insert(key.to_vec(), value);
            }
        });
        assert!(read.is_ok(), "sections are sections");
        if mistake == PlantedMistake::ForgetsLate {
            self.channels.forget_late(worker, &mut changes);
        }
        if mistake == PlantedMistake::ForgetsCancellation {
            changes
                .retain(|key, value| !is_cancellation(key, value.as_deref()) || is_window(value.as_deref()));
        }
        if mistake == PlantedMistake::ForgetsTombstone {
            changes
                .retain(|key, value| !is_cancellation(key, value.as_deref()) || !is_window(value.as_deref()));
        }
        if mistake == PlantedMistake::ForgetsReplies {
            changes.retain(|key, _| !matches!(Key::decode(key), Some(Key::Seen { scope: b"reply", .. })));
        }
        self.deferred.insert(worker, deferred);
        let mut frame = FrameBuilder::default();
        for (key, value) in &changes {
            let Some(key) = Key::decode(key) else { unreachable!("a key came out of a frame") };
            match value {
                Some(value) => frame.put(&key, |out| out.extend_from_slice(value)),
                None => frame.delete(&key),
            }
        }
        let mut out = Vec::new();
        frame.finish(&mut out);
        out
    }

    /// Observes or alters an input for a worker whose working epoch is `working`.
    pub(super) fn note_delivery(
        &mut self,
        mistake: PlantedMistake,
        worker: WorkerIndex,
        working: Epoch,
        input: &mut WorkerInput,
    ) {
        let WorkerInput::Channel { from, items } = input else { return };
        match (mistake, &mut items[..]) {
            (PlantedMistake::ForgetsLate, items) => self.channels.note_late(worker, *from, working, items),
            (PlantedMistake::ShortensPage, [.., ChannelItem::IdPage(page)]) => _ = page.1.addresses.pop(),
            (
                PlantedMistake::FiresBeforeRecords
                | PlantedMistake::SortsOwnTimersOnly
                | PlantedMistake::HoldsLiveTimers,
                items,
            ) => {
                items.iter_mut().for_each(|item| alter_catch_up(mistake, item));
            }
            _ => {}
        }
    }

    pub(super) fn crash(&mut self) {
        self.deferred.clear();
        self.channels = ChannelMistakes::default();
        self.wire.crash();
        self.records.clear();
    }
}

fn alter_catch_up(mistake: PlantedMistake, item: &mut ChannelItem) {
    let ChannelItem::CatchUp(item) = item else { return };
    match (mistake, &mut **item) {
        (PlantedMistake::FiresBeforeRecords, CatchUpItem::Round(round)) => {
            round.hold = TimerHold::After(i64::MAX)
        }
        (PlantedMistake::SortsOwnTimersOnly, CatchUpItem::Report(report)) => report.first_timer_ms = None,
        (PlantedMistake::HoldsLiveTimers, CatchUpItem::Live(sender)) => *sender = 0,
        _ => {}
    }
}

fn is_cancellation(key: &[u8], value: Option<&[u8]>) -> bool {
    matches!(Key::decode(key), Some(Key::Mailbox { .. }))
        && value.and_then(decode_timer_tag) == Some(TimerCancellationTag::Cancelled)
}

fn is_window(value: Option<&[u8]>) -> bool {
    value.and_then(decode_closed_window).is_some()
}

/// The offset of the kind in a key, after the key group.
const KIND_AT: usize = 2;
