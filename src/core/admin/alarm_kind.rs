//! The keyword of every alarm and event.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::catalogue::catalogue;

catalogue! {
    /// A kind of problem in `status`, or of event in the log.
    pub enum AlarmKind {
        Latched = "latched",
        DiskFull = "disk-full",
        BaseFull = "base-full",
        NotFolded = "not_folded",
        FoldFailed = "fold-failed",
        LogFull = "log_full",
        LogFilled = "log-full",
        CopyFailed = "copy-failed",
        SnapshotFailed = "snapshot-failed",
        RetainedFull = "retained-full",
        CommitHangs = "commit-hangs",
        ReadOnly = "read-only",
        WriteFailed = "write-failed",
        DiskHangs = "disk-hangs",
        ListenerSlow = "listener-slow",
        RetainedUnwritten = "retained-unwritten",
        BacklogUnread = "backlog-unread",
        IdsUnread = "ids-unread",
        TimersUnread = "timers-unread",
        ListenerUnread = "listener-unread",
        LogDamaged = "log-damaged",
        BacklogDamaged = "backlog-damaged",
        TimerDamaged = "timer-damaged",
        SessionValueUnreadable = "session-value-unreadable",
        TickIncomplete = "tick-incomplete",
        CopiesDiffer = "copies-differ",
        Degraded = "degraded",
        BaseDamaged = "base-damaged",
        KeyGroupsStopped = "key-groups-stopped",
        StateDoubtful = "state-doubtful",
        CopyNeeded = "copy-needed",
        Restored = "restored",
        KafkaGap = "kafka-gap",
        KafkaShrunk = "kafka-shrunk",
        NothingComesIn = "nothing-comes-in",
        Qos0Dropped = "qos-0-dropped",
        ListenerMemory = "listener-memory",
        ClientTooSlow = "client-too-slow",
        ListenerFull = "listener-full",
        AcceptFailed = "accept-failed",
        ListenerSessionsFull = "listener-sessions-full",
        ClientQueueFilling = "client-queue-filling",
        SessionUndeclared = "session-undeclared",
        AccessListMissing = "access-list-missing",
        SiteLeftOut = "site-left-out",
        SiteRemoved = "site-removed",
        SiteAway = "site-away",
        SiteAlarm = "site-alarm",
        SiteSkipping = "site-skipping",
        SiteRunsTwice = "site-runs-twice",
        RecordUnrouted = "record-unrouted",
        ClientQueueFull = "client-queue-full",
        ResultsExpired = "results-expired",
        PacketTooLarge = "packet-too-large",
        CatchUpIncomplete = "catch-up-incomplete",
        KafkaBatch = "kafka-batch",
        KafkaQuota = "kafka-quota",
        RequestTooLarge = "request-too-large",
        InvocationFailed = "invocation-failed",
        BatchFailed = "batch-failed",
        EndpointFailing = "endpoint-failing",
        EndpointDown = "endpoint-down",
        EndpointSlow = "endpoint-slow",
        FunctionBehind = "function-behind",
        ProgramEnded = "program-ended",
        ProgramKeepsEnding = "program-keeps-ending",
        ProgramFailing = "program-failing",
        ProgramHung = "program-hung",
        ProgramSilent = "program-silent",
        NotReloaded = "not-reloaded",
        ReplicaDown = "replica-down",
        HelperEnded = "helper-ended",
        HelperFailed = "helper-failed",
        DeadLetter = "dead-letter",
        DeadLettersDropped = "dead-letters-dropped",
        DeadLettersFull = "dead-letters-full",
        StateLarge = "state-large",
        ValueTooLarge = "value-too-large",
        MessagesUnbound = "messages_unbound",
        StatesUnused = "states-unused",
        MigrationUnfinished = "migration-unfinished",
        FeatureMissing = "feature-missing",
        EgressRemoved = "egress-removed",
        OtherKind = "other-kind",
        FormerSession = "former-session",
        SessionNotEnded = "session-not-ended",
        KafkaNoOffsets = "kafka-no-offsets",
        FlinkRenamed = "flink-renamed",
        Disconnected = "disconnected",
        BrokerDisconnects = "broker-disconnects",
        MetricsDisconnected = "metrics-disconnected",
        ConnectTimeout = "connect-timeout",
        PingLost = "ping-lost",
        BrokerSilent = "broker-silent",
        Reconnecting = "reconnecting",
        BrokerThrottles = "broker-throttles",
        BrokerBrokeProtocol = "broker-broke-protocol",
        PeerAway = "peer-away",
        KafkaAway = "kafka-away",
        KafkaTransaction = "kafka-transaction",
        HttpRetry = "http-retry",
        HttpFailing = "http-failing",
        BacklogFilling = "backlog-filling",
        ResultsStuck = "results-stuck",
        ResultsLate = "results-late",
        MostlyRefused = "mostly-refused",
        ClientsShutOut = "clients-shut-out",
        CannotServe = "cannot-serve",
        ConnectRefused = "connect-refused",
        SubscriptionRefused = "subscription-refused",
        PublishRefused = "publish-refused",
        ResultsRefused = "results-refused",
        HomeAssistantUnheard = "home-assistant-unheard",
        MetricsRefused = "metrics-refused",
        KafkaWaits = "kafka-waits",
        KafkaDoubt = "kafka-doubt",
        HttpHeld = "http-held",
        QuestionsFailing = "questions-failing",
        HttpSeeOther = "http-see-other",
        LoginRefused = "login-refused",
        TlsFailed = "tls-failed",
        ClientRevoked = "client-revoked",
        RecordForbidden = "record-forbidden",
        UsersUnread = "users-unread",
        AccessUnread = "access-unread",
        CertificateExpires = "certificate-expires",
        CertificateUnread = "certificate-unread",
        SessionLost = "session-lost",
        SessionExpiryLowered = "session-expiry-lowered",
        QosGrantedLower = "qos-granted-lower",
        QosLowered = "qos-lowered",
        SubscribeUnanswered = "subscribe-unanswered",
        RetainUnavailable = "retain-unavailable",
        RepeatSuspected = "repeat-suspected",
        ReleaseUnproven = "release-unproven",
        TakenOver = "taken-over",
        SessionTakenOver = "session-taken-over",
        ClientIdShared = "client-id-shared",
        ClientRefused = "client-refused",
        TopicRefused = "topic-refused",
        FilterRefused = "filter-refused",
        ConnectLate = "connect-late",
        ClientSilent = "client-silent",
        RecordUnacknowledged = "record-unacknowledged",
        ClientSessionReplaced = "client-session-replaced",
        ResultsNotKept = "results-not-kept",
        ResultsHeld = "results-held",
        ResultsUnheard = "results-unheard",
        HttpRefused = "http-refused",
        FetchableDropped = "fetchable-dropped",
        ClockNotSet = "clock-not-set",
        ClockSetBack = "clock-set-back",
        DowntimeNotCounted = "downtime-not-counted",
        KafkaClock = "kafka-clock",
        NoMajority = "no-majority",
        BoardAway = "board-away",
        LinkCut = "link-cut",
        BoardStuck = "board-stuck",
        TakeoversRepeat = "takeovers-repeat",
        BoardsMissing = "boards-missing",
        Joins = "joins",
        UnknownName = "unknown-name",
        RelayFailed = "relay-failed",
        BoardTooOld = "board-too-old",
        TwoModules = "two-modules",
        TwoPrograms = "two-programs",
        TwoUsersFiles = "two-users-files",
        OtherKey = "other-key",
        Stranger = "stranger",
        BoardsDisagree = "boards-disagree",
        LinkFull = "link-full",
        MessageMalformed = "message-malformed",
        LeftOut = "left-out",
        StateElsewhere = "state-elsewhere",
        SecondCluster = "second-cluster",
        BoardTwice = "board-twice",
        SetAside = "set-aside",
        FlinkSilent = "flink-silent",
        FlinkBehind = "flink-behind",
        FlinkTrouble = "flink-trouble",
        FlinkRestarted = "flink-restarted",
        FlinkOutdated = "flink-outdated",
        FlinkMovedOn = "flink-moved-on",
        EndpointUp = "endpoint-up",
        MessagesDropped = "messages-dropped",
        StatesMigrated = "states-migrated",
        FlinkDecided = "flink-decided",
        SpareBoard = "spare-board",
        SessionRenewed = "session-renewed",
        CleanStart = "clean-start",
        BacklogReconnect = "backlog-reconnect",
        GuardHit = "guard-hit",
        GivenAgain = "given-again",
        RetainedAgain = "retained-again",
        PacketIdReused = "packet-id-reused",
        UnknownPuback = "unknown-puback",
        UnknownPubrec = "unknown-pubrec",
        UnknownPubcomp = "unknown-pubcomp",
        UnknownSuback = "unknown-suback",
        UnknownUnsuback = "unknown-unsuback",
        ClientExpired = "client-expired",
        ClientSessionsEnded = "client-sessions-ended",
        ClientSessionEvicted = "client-session-evicted",
        ConnectionOutdated = "connection-outdated",
        MetricsMoved = "metrics-moved",
        MetricsLeftOut = "metrics-left-out",
        KafkaNewTopic = "kafka-new-topic",
        KafkaLeftOut = "kafka-left-out",
        KafkaSkipped = "kafka-skipped",
    }
}

impl AlarmKind {
    pub fn is_of_flink(&self) -> bool {
        matches!(
            self,
            Self::FlinkBehind
                | Self::FlinkMovedOn
                | Self::FlinkOutdated
                | Self::FlinkRenamed
                | Self::FlinkRestarted
                | Self::FlinkSilent
                | Self::FlinkTrouble
        )
    }

    /// Whether the alarm concerns a program or an HTTP endpoint that runs remote functions.
    pub fn is_of_remote_functions(&self) -> bool {
        matches!(
            self,
            Self::EndpointDown
                | Self::EndpointFailing
                | Self::EndpointSlow
                | Self::ProgramEnded
                | Self::ProgramFailing
                | Self::ProgramHung
                | Self::ProgramKeepsEnding
                | Self::ProgramSilent
        )
    }
}

/// The keyword of an alarm in a status. A node of another version may report one that this version does not
/// know.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq, Default)]
#[serde(transparent)]
pub struct AlarmKeyword(String);

impl AlarmKeyword {
    pub fn known(&self) -> Option<AlarmKind> {
        AlarmKind::from_keyword(&self.0)
    }
}

impl From<AlarmKind> for AlarmKeyword {
    fn from(kind: AlarmKind) -> Self {
        Self(kind.as_str().to_owned())
    }
}

impl From<String> for AlarmKeyword {
    fn from(word: String) -> Self {
        Self(word)
    }
}

impl PartialEq<AlarmKind> for AlarmKeyword {
    fn eq(&self, kind: &AlarmKind) -> bool {
        self.0 == kind.as_str()
    }
}

impl fmt::Display for AlarmKeyword {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(&self.0)
    }
}
