//! Every alarm and event, under its remedy. This table is the source of docs/reference/alarms.md.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::catalogue::catalogue;

catalogue! {
    /// A kind of problem in `status`, or of event in the log.
    pub enum AlarmKind;

    "Make room on the disk":
    "Free some space on the board that `status` names. If its base has reached `base_bytes`, raise that \
     limit in the board file and restart, or use `fogfun state delete`." {
        Latched = "latched" =>
            "A write or a sync has failed, so the node acknowledges nothing until a retry succeeds. If the \
             disk has room, [check the storage](#check-the-storage).";
        DiskFull = "disk-full" => "A board's disk is full, so it keeps no copy.";
        BaseFull = "base-full" => "A board's base is full, so it keeps no copy.";
        NotFolded = "not_folded", FoldFailed = "fold-failed" =>
            "The node cannot compact its log. Nothing is lost, but the log grows.";
        LogFull = "log_full", LogFilled = "log-full" =>
            "The log has reached twice `log_bytes_max`, so all work waits for a compaction. Without \
             `not_folded`, the storage is only slow.";
        CopyFailed = "copy-failed" => "A board could not read or write a part of a copy.";
        SnapshotFailed = "snapshot-failed" =>
            "A periodic [snapshot](snapshots.md) fails or hangs. Check its destination.";
        RetainedFull = "retained-full" =>
            "The listener has no room to retain a value, and has removed the topic's older one.";
    }

    "Check the storage":
    "Run `fogfun doctor`, and read the kernel's log (`journalctl -k`). Replace a disk that is slow or has \
     errors." {
        CommitHangs = "commit-hangs" =>
            "A write, or its confirmation by the other boards, has taken more than 10 s.";
        ReadOnly = "read-only", WriteFailed = "write-failed", DiskHangs = "disk-hangs" =>
            "A board cannot write, so it keeps no copy.";
        ListenerSlow = "listener-slow" =>
            "More than 1 % of the commits take over a second, so devices may repeat records. A `messageId` \
             recognises those.";
        RetainedUnwritten = "retained-unwritten" =>
            "Storage was too slow to retain a value, and the topic's older one is removed.";
        BacklogUnread = "backlog-unread",
        IdsUnread = "ids-unread",
        TimersUnread = "timers-unread",
        ListenerUnread = "listener-unread" => "A read has failed, and the node tries again.";
        LogDamaged = "log-damaged" =>
            "A part of the log is unreadable, but its values are still in memory or on other boards.";
        BacklogDamaged = "backlog-damaged",
        TimerDamaged = "timer-damaged",
        SessionValueUnreadable = "session-value-unreadable" =>
            "Stored results, delayed messages or values of a session are unusable. They are damaged, or a \
             newer version wrote them.";
        TickIncomplete = "tick-incomplete" =>
            "Some ids have missed a tick, because their key group is damaged or the schedule has changed.";
        CopiesDiffer = "copies-differ" =>
            "A board's data differs from the majority's, so it fetches a copy. Without a majority, [choose \
             the right copy](cluster.md#do-they-hold-the-same).";
    }

    "Restore or accept lost data":
    "Replace the storage that has failed. Then restore a [snapshot](snapshots.md), or run `fogfun doctor \
     --accept` and correct values with `fogfun state set`. A damaged board of a cluster needs neither, \
     because it gets a copy from the others." {
        Degraded = "degraded" =>
            "Storage has [lost data](faults.md), and the text says which. After lost epochs, any id may lack \
             changes, and records may repeat. A lost manifest alone costs no state.";
        BaseDamaged = "base-damaged" =>
            "Old entries have changed or vanished. See [the repair](#repair-a-damaged-base).";
        KeyGroupsStopped = "key-groups-stopped" =>
            "The ids, ingresses and egresses of [damaged key groups](faults.md#a-damaged-base) wait.";
        StateDoubtful = "state-doubtful" =>
            "Functions may have read wrong state since the time in the text. No repair undoes the effects.";
        CopyNeeded = "copy-needed" =>
            "The cluster has lost acknowledged records that only this board had. Compare the state in \
             `given-up-TIME`, and accept the loss on this board.";
        KafkaGap = "kafka-gap" =>
            "Kafka has deleted unread records. Let it keep them longer, and accept the loss while the node \
             runs.";
        KafkaShrunk = "kafka-shrunk" =>
            "Kafka has lost records that the node had counted. Give the topic replicas, or read a recreated \
             topic under [a new id](kafka.md#a-new-id).";
    }

    "Raise a limit":
    "Raise the limit that the row names, or send less." {
        NothingComesIn = "nothing-comes-in" =>
            "The node has accepted no record for 5 s, because `memory_bytes` is used up or too many messages \
             wait. Mend other alarms first.";
        Qos0Dropped = "qos-0-dropped" =>
            "Records with QoS 0 were dropped for lack of room or of a connection. Use QoS 1 or 2 for what \
             must arrive.";
        ListenerMemory = "listener-memory", ClientTooSlow = "client-too-slow" =>
            "The listener has refused a request or disconnected a slow reader to stay within `memory_bytes`.";
        ListenerFull = "listener-full", AcceptFailed = "accept-failed" =>
            "A connection exceeds `connectionsMax` or the service's `LimitNOFILE`.";
        ListenerSessionsFull = "listener-sessions-full" =>
            "A persistent session was refused. Raise `connectionsMax`, lower `sessionExpiry`, or find the \
             device that keeps changing its client id.";
        ClientQueueFull = "client-queue-full" =>
            "A subscriber's queue has reached `queueBytesMax`, and has lost its oldest records.";
        PacketTooLarge = "packet-too-large" =>
            "A packet exceeds `packetBytesMax` or [another limit](listener.md#limits). Under MQTT 3.1.1, \
             such a record is acknowledged and dropped.";
        CatchUpIncomplete = "catch-up-incomplete" =>
            "Timers have [waited for records](schedules.md#after-a-downtime) as long as `catchUp` allows, so \
             a function may report a false timeout.";
        KafkaBatch = "kafka-batch" =>
            "A batch is damaged or too large for `memory_bytes`, so its partition waits. You can [skip \
             it](kafka.md#a-batch-that-cannot-be-read).";
        KafkaQuota = "kafka-quota" => "The node is over its [quota](kafka.md#quotas) at Kafka.";
        RequestTooLarge = "request-too-large" =>
            "Flink keeps sending a batch that exceeds `--request-mib` of `serve`.";
    }

    "Fix the function":
    "Read the reason in the text and in the log, and correct the function or start its endpoint. Its \
     messages wait meanwhile, unless they become dead letters." {
        InvocationFailed = "invocation-failed", BatchFailed = "batch-failed" =>
            "A function has failed, and the node tries again.";
        EndpointFailing = "endpoint-failing" => "A remote function fails on every message.";
        EndpointDown = "endpoint-down" =>
            "An endpoint does not answer, or answers 408, 429, 502, 503 or 504.";
        EndpointSlow = "endpoint-slow" =>
            "A call has been unanswered for 10 s. If several ids wait and a program has answered none for \
             30 s, the node is [stalled](module-yaml.md#programs).";
        FunctionBehind = "function-behind" =>
            "A function needs 30 s or more for its waiting messages. This is normal after an outage.";
        ProgramEnded = "program-ended", ProgramKeepsEnding = "program-keeps-ending" =>
            "A [program](module-yaml.md#programs) has ended, once or repeatedly, and the node restarts it.";
        ProgramFailing = "program-failing" =>
            "A program ends on every message. A board without this problem takes over.";
        ProgramHung = "program-hung" =>
            "A program did not start or answer in time, and was replaced. The timeout for an answer is \
             `call`.";
        ProgramSilent = "program-silent" => "A program does not listen on the socket in `FOGFUN_SOCKET`.";
        HelperEnded = "helper-ended" =>
            "A function has aborted its [helper process](compute.md), or exceeded `invocation_max_ms` there.";
        HelperFailed = "helper-failed" =>
            "A board's helpers do not start. `main` must reach `fogfun::run` in a second process too.";
    }

    "Retry or drop dead letters":
    "Inspect the [dead letters](#functions-and-dead-letters) with `fogfun dlq list`, and remove their cause. \
     Then run `dlq retry` or `dlq drop`." {
        DeadLetter = "dead-letter" => "A message or record has become a dead letter.";
        DeadLettersDropped = "dead-letters-dropped" =>
            "A worker has 1,000 letters, or 4 MiB, of one function type, or of one ingress or egress and \
             kind. It keeps the first 10 and the newest.";
        DeadLettersFull = "dead-letters-full" =>
            "That limit is reached under `whenFull: wait`, so the ingresses are closed.";
        ClientLettersDropped = "client-letters-dropped" =>
            "A client has caused 100 letters in one ingress. Further ones are only counted, except under \
             `whenFull: wait`.";
    }

    "Finish a change of the module":
    "Stored data belongs to something that the module no longer names. Put that back, or [rename or delete \
     the data](commands.md#renaming-and-deleting-for-all-ids)." {
        MessagesUnbound = "messages_unbound" =>
            "Messages wait for a function type that is not bound. `fogfun messages drop TYPE` deletes them.";
        StatesUnused = "states-unused" =>
            "No function reads some stored states, or an attribute of a stored dataclass.";
        MigrationUnfinished = "migration-unfinished" =>
            "A rename or deletion cannot continue, so its function types are paused. `status` says why.";
        EgressRemoved = "egress-removed", OtherKind = "other-kind" =>
            "Results wait for an egress that was removed, or replaced by one of another kind.";
        FormerSession = "former-session", SessionNotEnded = "session-not-ended" =>
            "The node cannot end the session of a removed ingress, and gives up after a day. End it at the \
             broker, if that still exists.";
        KafkaNoOffsets = "kafka-no-offsets" =>
            "`storedAs` names an id without offsets, so `startupPosition` applies.";
        FlinkRenamed = "flink-renamed" =>
            "`name` has changed since the move to Flink. The node keeps the old one.";
    }

    "Check the connection":
    "Check that the broker or server runs and can be reached, and read its log. `fogfun doctor module.yaml` \
     tests the connections. The node tries again by itself." {
        Disconnected = "disconnected",
        BrokerDisconnects = "broker-disconnects",
        MetricsDisconnected = "metrics-disconnected" =>
            "A connection to an MQTT broker has failed or ended.";
        ConnectTimeout = "connect-timeout", PingLost = "ping-lost", BrokerSilent = "broker-silent" =>
            "The broker does not answer.";
        BrokerBrokeProtocol = "broker-broke-protocol" => "The broker has sent something that MQTT forbids.";
        PeerAway = "peer-away", KafkaAway = "kafka-away" =>
            "Kafka or an HTTP server is unreachable. Each Kafka broker must answer at its advertised \
             address.";
        KafkaTransaction = "kafka-transaction" =>
            "Another producer's open transaction has blocked a partition for a minute.";
        HttpRetry = "http-retry", HttpFailing = "http-failing" =>
            "Requests of an HTTP egress fail, so results wait. You can [set one \
             aside](http.md#a-stuck-sender).";
        BacklogFilling = "backlog-filling" =>
            "Waiting results fill an egress's storage, and the node stops accepting messages when it is \
             full. `fogfun messages drop EGRESS` deletes them.";
        ResultsStuck = "results-stuck" =>
            "No waiting result has left an egress for 30 s. If the logs show no cause, restart the node.";
        ClientsShutOut = "clients-shut-out" =>
            "The listener has not started, or has answered no new client for 10 s. If the log shows no \
             cause, restart the node.";
        CannotServe = "cannot-serve" =>
            "A board [could not take over](cluster.md#could-they-serve), because its brokers or functions do \
             not work.";
    }

    "Correct the login or the rights":
    "Check the user, the password, the certificate and the access list, on both sides." {
        ConnectRefused = "connect-refused", SubscriptionRefused = "subscription-refused" =>
            "The broker refuses the connection or a topic filter.";
        PublishRefused = "publish-refused" => "The broker refuses a record, which becomes a dead letter.";
        HomeAssistantUnheard = "home-assistant-unheard" =>
            "An egress may not read `homeassistant/status`, so deleted entities may not return.";
        MetricsRefused = "metrics-refused" =>
            "The broker refuses the client for the metrics, or its topics under `$fogfun/`.";
        KafkaWaits = "kafka-waits" =>
            "A topic, a partition's leader or a [right](kafka.md#rights) is missing.";
        KafkaDoubt = "kafka-doubt" =>
            "The node could not read whether Kafka has some results, so they may arrive twice.";
        HttpHeld = "http-held" =>
            "A server [refuses](http.md#answers) the login, the address or every result, so results wait.";
        HttpSeeOther = "http-see-other" =>
            "A result was answered with 303, and counts as delivered. If the target is a login page, it is \
             lost.";
        LoginRefused = "login-refused", TlsFailed = "tls-failed" =>
            "A client of the listener has failed its login or its TLS handshake.";
        ClientRevoked = "client-revoked" =>
            "A client was disconnected, because its user was removed or has a new password.";
        RecordForbidden = "record-forbidden" =>
            "The [access list](listener.md#access-lists) forbids a client's record or will, which is \
             dropped.";
        UsersUnread = "users-unread",
        AccessUnread = "access-unread",
        CertificateUnread = "certificate-unread" =>
            "A changed file is unusable. The previous one still applies, but the next start would fail.";
    }

    "Configure the broker":
    "Compare the broker's settings with those for [Mosquitto](mosquitto.md), or see what [other \
     brokers](brokers.md) support." {
        SessionLost = "session-lost" =>
            "The broker has forgotten the session. Its queued records are lost, and others may repeat.";
        SessionExpiryLowered = "session-expiry-lowered" =>
            "The broker keeps the session for less than `sessionExpiry`.";
        QosGrantedLower = "qos-granted-lower",
        QosLowered = "qos-lowered",
        SubscribeUnanswered = "subscribe-unanswered" =>
            "The broker lowers the QoS, ignores a subscription, or cannot tell overlapping filters apart. \
             So records are not delivered exactly once.";
        RetainUnavailable = "retain-unavailable" =>
            "The broker retains nothing, so records leave without that flag.";
        RepeatSuspected = "repeat-suspected" =>
            "The node has ignored a record as a repeat, because the broker seems to have restored an older \
             save. If it was new, it is lost.";
        ReleaseUnproven = "release-unproven" =>
            "After an interruption, the broker does not say whether it still had a result, which may be \
             lost. This is harmless if the broker stayed up.";
    }

    "Correct the client":
    "Check the settings, the power and the network of the client that the text names." {
        TakenOver = "taken-over", SessionTakenOver = "session-taken-over" =>
            "Another client uses the node's `clientId`, perhaps from a copied data directory.";
        ClientIdShared = "client-id-shared" => "Two clients of the listener have the same client id.";
        ClientRefused = "client-refused" =>
            "A client has sent something that MQTT forbids or the listener lacks, such as WebSocket.";
        TopicRefused = "topic-refused", FilterRefused = "filter-refused" =>
            "A topic is invalid or begins with `$`, or a filter is invalid or shared.";
        ConnectLate = "connect-late", ClientSilent = "client-silent" =>
            "A client has sent no CONNECT in time, or has missed its keep-alive.";
        RecordUnacknowledged = "record-unacknowledged" =>
            "A client has skipped an acknowledgement. The record may exceed its buffer.";
        ClientSessionReplaced = "client-session-replaced" =>
            "A client has returned with a clean start or as another user, so its queue is dropped.";
        ResultsNotKept = "results-not-kept" =>
            "A client without a persistent session may miss [results after a \
             restart](listener.md#results-after-a-restart).";
        ResultsHeld = "results-held", ResultsUnheard = "results-unheard" =>
            "After a switch from a broker to the listener, results wait or are dropped for lack of a \
             subscriber with QoS 1 or 2. They wait at most five minutes.";
        HttpRefused = "http-refused" =>
            "An HTTP ingress has [refused](http.md#status-codes) a request or a connection.";
        FetchableDropped = "fetchable-dropped" =>
            "A record for clients to fetch over HTTP is dropped, because too many wait, or its type or topic \
             is wrong.";
    }

    "Set the clock":
    "Check the clock with `timedatectl`, and configure a time server." {
        ClockNotSet = "clock-not-set" =>
            "[Schedules](schedules.md#the-clock) with a time of day wait. If the clock is right without a \
             server, write `clock: trusted`.";
        ClockSetBack = "clock-set-back" =>
            "A schedule waits until the clock has passed its last tick. If that tick was wrong, give the \
             schedule a new `name`.";
        DowntimeNotCounted = "downtime-not-counted" =>
            "The clock was set late, so some timers and states last longer. Enable `systemd-time-wait-sync`.";
        KafkaClock = "kafka-clock" =>
            "Kafka refuses the board's time, so results have no timestamp until a restart.";
    }

    "Bring the boards together":
    "Start the boards that `status` names, and repair the network between them. It must carry large packets: \
     `ping -s 1472 BOARD`." {
        NoMajority = "no-majority" =>
            "No board is active. If the others are lost for good, run `fogfun cluster recover`.";
        BoardAway = "board-away", LinkCut = "link-cut" =>
            "A board is unreachable for all others, or for one.";
        BoardStuck = "board-stuck" =>
            "A connected board is behind, and has stored nothing for 10 s. It may be fetching a copy.";
        TakeoversRepeat = "takeovers-repeat" =>
            "The active board keeps changing, so few records get through.";
        BoardsMissing = "boards-missing", Joins = "joins" =>
            "The cluster waits for new boards, which join two at a time. There is no copy yet.";
        UnknownName = "unknown-name" => "No board answers to a name in `--peers`.";
        RelayFailed = "relay-failed" =>
            "A standby cannot pass clients on to the active board's port. Over IPv6, listen at `address: \
             \"::\"`.";
    }

    "Make the boards alike":
    "Give all boards the same version, files and options. Differences are expected while you update one \
     board after another." {
        TwoModules = "two-modules", TwoPrograms = "two-programs" =>
            "The boards have different modules, binaries or files of a program.";
        TwoUsersFiles = "two-users-files" =>
            "The `usersFile` or the `accessFile` differs. Copying it needs no restart.";
        OtherKey = "other-key", Stranger = "stranger" => "A board or a connection lacks the cluster's key.";
        BoardsDisagree = "boards-disagree" => "The boards have different values of `--boards`.";
        LinkFull = "link-full", MessageMalformed = "message-malformed" =>
            "Another board does not read its messages, or sends unknown ones.";
        ListenerWaits = "listener-waits" =>
            "The listener cannot start for the first time while a board is away or too old.";
    }

    "Choose which state continues":
    "Save what you need with `fogfun snapshot create`. Then start the board whose state you give up with an \
     empty data directory." {
        LeftOut = "left-out" => "This board was removed from the cluster.";
        StateElsewhere = "state-elsewhere" =>
            "Two boards have started from [the same \
             state](cluster.md#a-board-that-ran-alone-brings-its-state).";
        SecondCluster = "second-cluster" =>
            "Another board has a state of its own, so neither joins the other.";
        BoardTwice = "board-twice" =>
            "Two boards have one identity, because [a disk was copied](cluster.md#a-copied-disk).";
        SetAside = "set-aside" =>
            "This board ran alone and has rejoined. Only inspect and remove the data that it has set aside.";
    }

    "Flink":
    "Check that [the job](flink.md) runs, completes its checkpoints and reaches `serve`, and read the log of \
     `serve`." {
        FlinkSilent = "flink-silent", FlinkBehind = "flink-behind" =>
            "Flink does not answer, or is more than 20 s behind. Messages wait in Kafka.";
        FlinkTrouble = "flink-trouble" =>
            "An endpoint or function fails, checkpoints are off, or the modules differ.";
        FlinkRestarted = "flink-restarted" =>
            "The job has gone back in time, so its results are held until you \
             [decide](flink.md#if-flink-restarts).";
        FlinkOutdated = "flink-outdated" =>
            "The node's data has gone back in time, so nothing passes. Switch off devices that must not get \
             old commands, and run `flink move --yes`.";
        FlinkMovedOn = "flink-moved-on" =>
            "The node runs on data from before a move. Restore a later snapshot, or stop the job and remove \
             or rename the Flink document.";
    }

    "No action is needed":
    "These keywords matter only if they surprise you, or appear often." {
        EndpointUp = "endpoint-up" => "An endpoint or function answers again.";
        MessagesDropped = "messages-dropped",
        StatesMigrated = "states-migrated",
        FlinkDecided = "flink-decided" => "The node has carried out your command.";
        SpareBoard = "spare-board" =>
            "The cluster is complete. This board replaces one that is away for `--replace-after`.";
        SessionRenewed = "session-renewed", CleanStart = "clean-start" =>
            "The node has begun a new session at a broker. The text says what that means for records.";
        GuardHit = "guard-hit", GivenAgain = "given-again", RetainedAgain = "retained-again" =>
            "The broker has repeated a record, and the node has not applied it twice.";
        PacketIdReused = "packet-id-reused",
        UnknownPuback = "unknown-puback",
        UnknownPubrec = "unknown-pubrec",
        UnknownPubcomp = "unknown-pubcomp",
        UnknownSuback = "unknown-suback",
        UnknownUnsuback = "unknown-unsuback" =>
            "The broker has used a packet id that the node did not expect.";
        ClientExpired = "client-expired", ClientSessionsEnded = "client-sessions-ended" =>
            "Persistent sessions and their queues have ended, by expiry or after a restore or a loss of \
             data.";
        ClientSessionEvicted = "client-session-evicted" =>
            "An absent client's empty session has made room for another.";
        ConnectionOutdated = "connection-outdated" =>
            "The listener has closed a connection that [arrived \
             late](listener.md#connections-that-arrive-late).";
        MetricsMoved = "metrics-moved" =>
            "The broker refuses `$`, so the [metrics](metrics.md#over-mqtt) are under `fogfun/<node>/`.";
        MetricsLeftOut = "metrics-left-out" =>
            "Only 1,000 metrics are published over MQTT. The page for Prometheus has all.";
        KafkaNewTopic = "kafka-new-topic" => "A topic was created again, and is read from its beginning.";
        KafkaLeftOut = "kafka-left-out" =>
            "A partition has no given offset, and begins at `autoOffsetResetPosition`.";
        KafkaSkipped = "kafka-skipped" => "The ingress has obeyed `skipTo`, which you can now remove.";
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

    /// Whether the problem is that of a program or an endpoint.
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

/// The keyword of an alarm in a status. A node of another version may report one that this version lacks.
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
