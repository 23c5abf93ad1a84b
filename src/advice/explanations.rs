//! What each alarm, event, dead letter and counter means, grouped by remedy. These tables are the source of
//! docs/reference/alarms.md, and only its test compiles them. With `BLESS=1`, that test rewrites the page.

use std::fmt::Write as _;

use fogfun_core::admin::{AlarmKind, Counter, DeadLetterKind};

/// Defines a function that returns the Markdown of sections `"heading": "remedy" { Variant => "meaning"; }`.
/// Several variants may share a meaning. A variant without one does not compile.
macro_rules! explain {
    (
        $function:ident: $kind:ident;
        $($heading:literal: $remedy:literal { $($($variant:ident),+ => $meaning:literal;)+ })+
    ) => {
        fn $function() -> String {
            let _is_exhaustive = |kind| match kind {
                $($($($kind::$variant)|+ => {})+)+
            };
            let mut page = String::new();
            $(
                write!(page, "\n## {}\n\n{}\n\n| keyword | meaning |\n|---|---|\n", $heading, $remedy).unwrap();
                $(
                    let keywords = [$($kind::$variant.as_str()),+].join("`, `");
                    writeln!(page, "| `{keywords}` | {} |", $meaning).unwrap();
                )+
            )+
            page
        }
    };
}

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/alarms.md");
const BEGIN: &str = "<!-- Generated: see src/advice/explanations.rs. -->\n";
const END: &str = "\n<!-- End of the generated part. -->";

#[test]
fn the_page_of_alarms_has_the_tables_of_the_code() {
    let page = std::fs::read_to_string(PAGE).unwrap();
    let (head, rest) = page.split_once(BEGIN).unwrap();
    let (written, tail) = rest.split_once(END).unwrap();
    let tables = [alarm_kinds(), dead_letter_kinds(), counters()].concat();
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(PAGE, [head, BEGIN, &tables, END, tail].concat()).unwrap();
    } else {
        assert!(written == tables, "alarms.md is outdated: run `BLESS=1 cargo test --lib alarms`");
    }
}

explain! {
    alarm_kinds: AlarmKind;

    "Make room on the disk":
    "Free some space on the board that `status` reports. If its database has reached \
     `base_bytes`, raise that limit in the board profile and restart, or use `fogfun state delete`." {
        Latched =>
            "A write or a sync failed, so the node acknowledges nothing until a retry succeeds. If the disk \
             has room, [check the storage](#check-the-storage).";
        DiskFull => "A board's disk is full, so its copy of the state falls behind.";
        BaseFull => "A board's database has reached `base_bytes`, so its copy of the state falls behind.";
        NotFolded, FoldFailed =>
            "The node cannot compact its log. Nothing is lost, but the log grows.";
        LogFull, LogFilled =>
            "The log has reached twice `log_bytes_max`, so all work waits for a compaction. Unless \
             `status` also reports that the compaction fails, the storage is only slow.";
        CopyFailed => "A board could not read or write a part of the state while it was being copied to \
            another board.";
        SnapshotFailed =>
            "A periodic [snapshot](snapshots.md) fails or hangs. Check its destination.";
        RetainedFull =>
            "The listener has no room to retain a value, and removed the topic's older value.";
    }

    "Check the storage":
    "Run `fogfun doctor`, and read the kernel's log (`journalctl -k`). Replace a disk that is slow or has \
     errors." {
        CommitHangs =>
            "A write, or its confirmation by the other boards, has taken more than 10 s.";
        ReadOnly, WriteFailed, DiskHangs =>
            "A board cannot write, so its copy of the state falls behind.";
        ListenerSlow =>
            "More than 1 % of the commits take over a second, so devices may repeat records. With a \
             `messageId` (`message_id` in Python and Rust), the node recognises such duplicates.";
        RetainedUnwritten =>
            "Storage was too slow to retain a value, and the topic's older value was removed.";
        BacklogUnread,
        IdsUnread,
        TimersUnread,
        ListenerUnread => "A read from storage failed, and the node retries.";
        LogDamaged =>
            "A part of the write-ahead log is unreadable, but its values are still in memory or on other \
             boards.";
        BacklogDamaged,
        TimerDamaged,
        SessionValueUnreadable =>
            "Stored results, delayed messages or values of a session are unusable. They are damaged, or a \
             newer version wrote them.";
        TickIncomplete =>
            "Some ids missed a schedule's tick, because their key group is damaged or the schedule changed.";
        CopiesDiffer =>
            "A board's data differs from the majority's, so it fetches a copy. Without a majority, [choose \
             the right copy](cluster.md#the-boards-copies-differ).";
    }

    "Restore or accept lost data":
    "Replace the failed storage. Then restore a [snapshot](snapshots.md), or run `fogfun doctor --accept` \
     and correct values with `fogfun state set`. A damaged board of a cluster needs neither, because it gets \
     a copy from the others." {
        Degraded =>
            "Storage has [lost data](faults.md), and the text says which. If commits were lost, any id may \
             be missing changes, and records may repeat. If only the manifest was lost, the state is intact.";
        BaseDamaged =>
            "Entries in the database are corrupt or missing. See [the repair](#repair-a-damaged-database).";
        KeyGroupsStopped =>
            "The ids, ingresses and egresses that are stored in [damaged key \
             groups](faults.md#a-damaged-database) are blocked until the repair.";
        StateDoubtful =>
            "Functions may have read wrong state since the time that the alarm gives. No repair undoes the \
             effects.";
        CopyNeeded =>
            "The cluster has lost acknowledged records that only this board had. Its old state is in the \
             data directory's `given-up-TIME` folder. Compare it with the current state, and run `fogfun \
             doctor --accept` on this board.";
        Restored =>
            "A [restore](listener.md#a-new-card-a-restore-or-a-new-name) emptied the queues of sites, or \
             makes a site send its results again. Correct the effects, and run `fogfun doctor --accept` \
             while the node runs.";
        KafkaGap =>
            "Kafka deleted unread records. Increase the topic's retention, and run `fogfun doctor --accept` \
             while the node runs.";
        KafkaShrunk =>
            "Kafka lost records that the node had already read. Increase the topic's replication factor, or \
             read a recreated topic under [a new ingress id](kafka.md#a-new-id).";
    }

    "Raise a limit":
    "Raise the limit given in the table, or send less." {
        ResultsLate =>
            "Results, questions or a subscriber's records are [a minute late](#late-or-refused-work), and \
             not catching up. Raise the egress's `rate` or `requestsMax` (`requests_max` in Python and \
             Rust), the listener's `inFlightMax` or Mosquitto's `max_inflight_messages`, or make the \
             receiver faster. A slow call of [a function with an answer](python.md#functions-with-an-answer) \
             raises this alarm after 5 s if it holds up other callers, and otherwise after 30 s.";
        NothingComesIn =>
            "The node has accepted no record for 5 s, because `memory_bytes` is used up or too many messages \
             wait. Fix other alarms first.";
        Qos0Dropped =>
            "Records with QoS 0 were dropped because there was no room or no connection. Use QoS 1 or 2 for \
             records that must arrive.";
        ListenerMemory, ClientTooSlow =>
            "The listener refused a request or disconnected a slow reader to stay within `memory_bytes`.";
        ListenerFull, AcceptFailed =>
            "A connection exceeds `connectionsMax` or the service's `LimitNOFILE`.";
        ListenerSessionsFull =>
            "A persistent session was refused. Raise `connectionsMax`, lower `sessionExpiry`, or find the \
             device that keeps changing its client id.";
        ClientQueueFilling =>
            "The queue of a [declared session](listener.md#declared-sessions) is half full. Bring its client \
             back, or raise its `queueBytesMax`.";
        ClientQueueFull =>
            "A subscriber's queue has reached `queueBytesMax`, and has lost its oldest records.";
        ResultsExpired =>
            "A subscriber of the listener came back after a result's `giveUpAfter`, and did not get it.";
        PacketTooLarge =>
            "A packet exceeds `packetBytesMax` or [another limit](listener.md#limits). Under MQTT 3.1.1, \
             such a record is acknowledged and dropped.";
        CatchUpIncomplete =>
            "Timers have [waited for records](schedules.md#after-a-downtime) as long as `catchUp` allows, so \
             a function may report a false timeout.";
        KafkaBatch =>
            "A Kafka batch is damaged or too large for `memory_bytes`, so its partition is blocked. You can \
             [skip it](kafka.md#a-batch-that-cannot-be-read).";
        KafkaQuota => "The node is over its [quota](kafka.md#quotas) at Kafka.";
        RequestTooLarge =>
            "Flink keeps sending a batch that exceeds `--request-mib` of `serve`.";
    }

    "Fix the function":
    "Read the reason in the text and in the log, and correct the function or start its endpoint. Its \
     messages wait until then, unless they become dead letters." {
        InvocationFailed, BatchFailed =>
            "A function failed, and the node retries.";
        EndpointFailing =>
            "A remote function fails on every message. If the messages are at fault, `fogfun dlq add TYPE` \
             turns the failing ones into dead letters, so that the others continue.";
        EndpointDown =>
            "An endpoint does not answer, or answers 408, 429, 502, 503 or 504.";
        EndpointSlow =>
            "A call has been unanswered for 10 s. If several ids wait and a program has answered none for \
             30 s, the node is [stalled](remote-functions.md#programs).";
        FunctionBehind =>
            "A function's messages, timers, asynchronous operations or records in Kafka are [a minute \
             late](#late-or-refused-work), and not catching up.";
        ProgramEnded, ProgramKeepsEnding =>
            "A [program](remote-functions.md#programs) exited, once or repeatedly, and the node restarts it.";
        ProgramFailing =>
            "A program crashes on every message. A board without this problem takes over.";
        ProgramHung =>
            "A program did not start or answer in time, so the node restarted it. The endpoint's `call` \
             timeout sets the time for an answer.";
        ProgramSilent => "A program does not listen on the socket in `FOGFUN_SOCKET`.";
        NotReloaded =>
            "The last edit has an error, so `fogfun dev` keeps the previous code running. Its terminal shows \
             the whole error.";
        HelperEnded =>
            "A function crashed its [helper process](compute.md), or exceeded `invocation_max_ms` there.";
        HelperFailed =>
            "A board's helper processes do not start. Each one runs your program again, so `main` should do \
             nothing but call `fogfun::run`.";
    }

    "Fix the replica":
    "Read the log of [that replica](compute.md#replicas), and start it with the node's code and secret. The \
     other replicas handle its calls until then." {
        ReplicaDown =>
            "A replica does not answer, runs other code, or fails calls that other replicas handle. Or a \
             proxy in front of it refuses a call.";
    }

    "Keep less in a state":
    "Keep only the newest entries, or spread the data over more ids. At [the \
     limit](guarantees.md#sizes), each call that adds to the state fails." {
        StateLarge =>
            "A state, or the total of an id's states, has passed three quarters of its limit. The log says \
             so at most once an hour for each field. `fogfun doctor` lists the largest of those that were \
             written since the start.";
    }

    "Raise the limits on sizes":
    "Raise the setting given in the alarm, and restart the node. In a cluster, do that on every board. Or \
     delete the state, or drop the message, which loses that data. \
     [Sizes](guarantees.md#sizes) has the limits." {
        ValueTooLarge =>
            "An id has a state or a message that was stored under a higher limit, or its call exceeds a \
             limit under `onFailure: block`. Only such ids wait, and nothing is lost.";
    }

    "Retry or drop dead letters":
    "Inspect the [dead letters](#functions-and-dead-letters) with `fogfun dlq list`, and remove their cause. \
     Then run `dlq retry` or `dlq drop`." {
        DeadLetter => "A message or record has become a dead letter.";
        DeadLettersDropped =>
            "Dead letters were dropped, because they have filled [their share of \
             storage](guarantees.md#what-was-acknowledged-is-kept), or a board is short of room. Free some \
             space, or raise `base_bytes`.";
        DeadLettersFull =>
            "The limit on dead letters is reached under `whenFull: wait`, so the node stops accepting \
             records.";
    }

    "Build the program with a feature":
    "The program was built without a [feature](rust.md#features) that has stored data here. The node keeps \
     that data. Add the feature if you still need it." {
        FeatureMissing =>
            "The data directory has Kafka's offsets, or the data of a move to Flink, which this program \
             cannot read.";
    }

    "Look after a site":
    "`fogfun sites` lists a hub's [sites](listener.md#sites). None of these alarms stops the hub." {
        SiteAlarm => "A site reports an alarm. `fogfun status` at the site says what to do.";
        SiteAway => "A site has been offline for longer than `awayMax`. Check its power and its link.";
        SiteSkipping =>
            "A site and its hub disagree about a JSON key, so [records are \
             skipped](listener.md#the-health-of-sites). Change the method to read the key that the sender \
             uses.";
        SiteRunsTwice =>
            "Two boards log in as one site. Stop one. If both used the session, [records may count \
             twice](listener.md#a-clone).";
        SiteRemoved =>
            "A site's user is no longer in `usersFile`, and its queued records will expire or have expired. \
             Restore the file, or add the user.";
        AccessListMissing =>
            "The hub has no `accessFile`, so it refuses the sites, whose records wait there. `fogfun check` \
             shows the lines of that file.";
        SiteLeftOut =>
            "The hub created no queue for a user. Raise the setting given in the alarm, or change the user's \
             name.";
        RecordUnrouted =>
            "The client of a declared session publishes to a topic that no ingress or client subscribes to. \
             Update the hub, and then run `fogfun dlq retry --reason refused --yes` at the site.";
        SessionUndeclared =>
            "A client has a session that can expire, because its id is not declared. Make `clientId` equal \
             to the id that `fogfun check` prints at the site, or declare that id too.";
    }

    "Finish a change of the module":
    "Stored data belongs to something that is no longer in the module. Put that back, or [rename or delete \
     the data](commands.md#renaming-and-deleting-for-all-ids)." {
        MessagesUnbound =>
            "Messages wait for a function type that is not bound. `fogfun messages drop TYPE` deletes them.";
        StatesUnused =>
            "No function reads some stored states, or an attribute of a stored dataclass.";
        MigrationUnfinished =>
            "A rename or deletion cannot continue, so its function types are paused. `status` says why.";
        EgressRemoved, OtherKind =>
            "Results wait for an egress that was removed, or replaced by one of another kind.";
        FormerSession, SessionNotEnded =>
            "The node cannot delete a removed ingress's session at the broker, and gives up after a day. \
             Delete the session there yourself, if the broker still exists. Or an egress [waits for its former \
             session](mqtt.md#the-sessions-of-objects).";
        KafkaNoOffsets =>
            "No Kafka offsets are stored under the id in `storedAs`, so the ingress starts reading at its \
             `startupPosition`.";
        FlinkRenamed =>
            "The Flink document's `name` has changed since the move to Flink. The node keeps using the old \
             name.";
    }

    "Check the connection":
    "Check that the broker or server runs and can be reached, and read its log. `fogfun doctor module.yaml` \
     tests the connections. The node retries automatically." {
        Disconnected,
        BrokerDisconnects,
        MetricsDisconnected =>
            "A connection to an MQTT broker failed or was closed.";
        ConnectTimeout, PingLost, BrokerSilent =>
            "The broker does not answer.";
        Reconnecting =>
            "The node has connected to a broker five times or more, and no connection has lasted ten seconds.";
        BrokerThrottles =>
            "The broker throttles records, or does not acknowledge them, so they are sent again. Set the \
             egress's `rate` and `qos` to [its limits](brokers.md#cloud-brokers).";
        BrokerBrokeProtocol => "The broker sent something that MQTT forbids.";
        PeerAway, KafkaAway =>
            "Kafka or an HTTP server is unreachable. Each Kafka broker must answer at its advertised \
             address.";
        KafkaTransaction =>
            "Another producer's open transaction has blocked a partition for a minute.";
        HttpRetry, HttpFailing =>
            "Requests of an HTTP egress fail, or [the function of an output](../guide/database.md) fails or \
             hangs, so results wait. You can [make a dead letter of a stuck result](http.md#a-stuck-sender). \
             A question is repeated only until its timeout, and never becomes a dead letter.";
        QuestionsFailing =>
            "[Questions](../guide/questions.md#when-there-is-no-answer) failed in the last hour: a service \
             is overloaded, has not answered or does not know the path, an asked function keeps failing, or \
             an answer has the wrong type or is too large to store in the asking object's state. Or an \
             object's answers keep arriving after their timeouts, or after their callers were removed.";
        BacklogFilling =>
            "Waiting results fill an egress's storage, and the node stops accepting messages when it is \
             full. `fogfun messages drop EGRESS` deletes them.";
        ResultsStuck =>
            "An egress has made no progress with its waiting results for 30 s. If the logs show no cause, \
             restart the node.";
        ClientsShutOut =>
            "The listener has not started, or has answered no new client for 10 s. If the log shows no \
             cause, restart the node.";
        CannotServe =>
            "A board [would be unable to take over](cluster.md#could-they-serve), because its brokers or \
             functions do not work.";
    }

    "Correct the login or the rights":
    "Check the user, the password, the certificate and the access list, on both sides." {
        ConnectRefused, SubscriptionRefused =>
            "The broker refuses the connection or a topic filter.";
        PublishRefused => "The broker refuses a record, which becomes a dead letter.";
        ResultsRefused =>
            "The dead letters of an egress are full, so [refused results wait](guarantees.md#refused-results).";
        HomeAssistantUnheard =>
            "The broker does not let an egress subscribe to `homeassistant/status`, so entities that are \
             deleted in Home Assistant may not reappear.";
        MetricsRefused =>
            "The broker refuses the connection that publishes the metrics, or their topics under `$fogfun/`.";
        KafkaWaits =>
            "A Kafka topic, a partition's leader or an [access right](kafka.md#rights) is missing, so the \
             ingress or egress waits.";
        KafkaDoubt =>
            "The node could not find out whether Kafka already received some results, so they may arrive \
             twice.";
        HttpHeld =>
            "A server [refuses](http.md#answers) the login, the address or every result, so results wait.";
        HttpSeeOther =>
            "A server answered a result with a 303 redirect, which counts as delivered. If the redirect \
             leads to a login page, the result is lost.";
        LoginRefused, TlsFailed =>
            "A client of the listener failed its login or its TLS handshake, or is a [foreign web \
             page](listener.md#websocket).";
        ClientRevoked =>
            "A client was disconnected, because its user was removed or has a new password.";
        RecordForbidden =>
            "The [access list](listener.md#access-lists) forbids a client's record or will, which is \
             dropped.";
        CertificateExpires =>
            "A certificate that the node presents or trusts [expires \
             soon](tls.md#before-a-certificate-ends), or has expired.";
        UsersUnread,
        AccessUnread,
        CertificateUnread =>
            "A changed users file, access list or certificate is unusable. The node keeps using the previous \
             version, but its next start would fail.";
    }

    "Configure the broker":
    "Compare the broker's settings with those for [Mosquitto](mosquitto.md), or see what [other \
     brokers](brokers.md) support." {
        SessionLost =>
            "The broker has forgotten the session. Its queued records are lost, and others may repeat. For \
             an ingress with QoS 1 or 2, `status` shows the affected period for an hour, or until a restart \
             or takeover. It does not under `fogfun dev`.";
        SessionExpiryLowered =>
            "The broker keeps the node's session for less than `sessionExpiry`, so a long outage can lose \
             records.";
        QosGrantedLower,
        QosLowered,
        SubscribeUnanswered =>
            "The broker lowers the QoS, ignores a subscription, or cannot tell overlapping filters apart. \
             So records are not delivered exactly once.";
        RetainUnavailable =>
            "The broker does not support retained messages, so records are sent without the retain flag.";
        RepeatSuspected =>
            "The node ignored a record as a duplicate, because the broker seems to have restarted from older \
             data. If the record was new, it is lost.";
        ReleaseUnproven =>
            "After an interruption, the broker does not say whether it still had a result, which may be \
             lost. This is harmless if the broker stayed up.";
    }

    "Correct the client":
    "Check the settings, the power and the network of the client in the alarm's text." {
        MostlyRefused =>
            "An ingress, an egress or the listener has had [most of its messages \
             refused](#late-or-refused-work). The text has the last reason.";
        TakenOver, SessionTakenOver =>
            "Another client uses the node's `clientId`, perhaps from a copied data directory. Or the broker \
             allows a device only one connection, which needs `oneSession: true`.";
        ClientIdShared => "Two clients of the listener have the same client id.";
        ClientRefused =>
            "A client sent something that MQTT or WebSocket forbids, or that the listener does not support.";
        TopicRefused, FilterRefused =>
            "A topic is invalid or begins with `$`, or a filter is invalid or shared.";
        ConnectLate, ClientSilent =>
            "A client sent no CONNECT in time, or missed its keep-alive.";
        RecordUnacknowledged =>
            "A client did not acknowledge a record. The record may be too large for the client's buffer.";
        ClientSessionReplaced =>
            "A client reconnected with a clean start or as another user, so its queue is dropped.";
        ResultsNotKept =>
            "A client without a persistent session may miss [results after a \
             restart](listener.md#results-after-a-restart).";
        ResultsHeld, ResultsUnheard =>
            "After a switch from a broker to the listener, results wait or are dropped, because no client \
             subscribes with QoS 1 or 2. They wait at most five minutes. At a hub, a result [has reached no \
             site](listener.md#the-pattern-of-sites).";
        HttpRefused =>
            "An HTTP ingress has [refused](http.md#status-codes) a request or a connection.";
        FetchableDropped =>
            "A record for clients to fetch over HTTP is dropped, because too many wait, or its type or topic \
             is wrong.";
    }

    "Set the clock":
    "Check the clock with `timedatectl`, and configure a time server." {
        ClockNotSet =>
            "[Schedules](schedules.md#the-clock) with a time of day wait until the clock is synchronised. If \
             it is right without a time server, write `clock: trusted`.";
        ClockSetBack =>
            "The clock was set back, so a schedule waits until the clock has passed its last tick. If that \
             tick's time was wrong, give the schedule a new `name` (in Python and Rust, rename its method).";
        DowntimeNotCounted =>
            "The clock was set too late, or a second power cut came first, so some timers fire and some \
             states expire later. Enable `systemd-time-wait-sync`.";
        KafkaClock =>
            "Kafka refuses the board's time, so results have no timestamp until a restart.";
    }

    "Bring the boards together":
    "Start the boards that `status` lists, and repair the network between them. It must carry large packets: \
     `ping -s 1472 BOARD`." {
        NoMajority =>
            "No board is active. If the others are lost for good, run `fogfun cluster recover`.";
        BoardAway, LinkCut =>
            "A board is unreachable from all other boards, or from one of them.";
        BoardStuck =>
            "A connected board is behind, and has stored nothing for 10 s. It may be fetching a copy.";
        TakeoversRepeat =>
            "The active board keeps changing, so few records get through.";
        BoardsMissing, Joins =>
            "The cluster waits for new boards, which join two at a time. Until then, the state has no copy.";
        UnknownName => "No board answers to a name in `--peers`.";
        RelayFailed =>
            "A standby cannot forward clients to the active board's port. Over IPv6, listen at `address: \
             \"::\"`.";
    }

    "Make the boards alike":
    "Give all boards the same version, files and options. Differences are expected while you update one \
     board after another." {
        BoardTooOld =>
            "A board is older than the last release, so it counts as unreachable. \
             [Stop all boards](upgrade.md#which-board-goes-first) to upgrade them.";
        TwoModules, TwoPrograms =>
            "The boards have different modules, binaries or files of a program.";
        TwoUsersFiles =>
            "The `usersFile` or the `accessFile` differs between the boards. Copying it needs no restart.";
        OtherKey, Stranger => "A board or a connection does not have the cluster's key.";
        BoardsDisagree => "The boards have different values of `--boards`.";
        LinkFull, MessageMalformed =>
            "Another board does not read what this board sends it, or sends messages that this board cannot \
             parse.";
    }

    "Choose which state continues":
    "Save what you need with `fogfun snapshot create`. Then start the board whose state you give up with an \
     empty data directory." {
        LeftOut => "This board was removed from the cluster.";
        StateElsewhere =>
            "This board cannot [bring its state](cluster.md#a-board-that-ran-alone-brings-its-state) into a \
             cluster, because another board runs, or may run, with a copy of that state.";
        SecondCluster =>
            "Another board already has a different state, so neither joins the other.";
        BoardTwice =>
            "Two boards have one identity, because [a disk was copied](cluster.md#a-copied-disk).";
        SetAside =>
            "This board ran alone and has rejoined the cluster. The changes that it made alone were moved to \
             a separate directory: inspect and remove it.";
    }

    "Flink":
    "Check that [the job](flink.md) runs, completes its checkpoints and reaches `serve`, and read the log of \
     `serve`." {
        FlinkSilent, FlinkBehind =>
            "Flink does not answer, or is more than 20 s behind. Messages wait in Kafka.";
        FlinkTrouble =>
            "On Flink, an endpoint or function fails, checkpoints are off, or the module differs from the \
             node's.";
        FlinkRestarted =>
            "The job restarted from older state, so its results are held until you \
             [decide](flink.md#if-flink-restarts).";
        FlinkOutdated =>
            "The node's data was rolled back and Flink's was not, so the node forwards no messages. Switch \
             off devices that must not get old commands, and run `flink move --yes`.";
        FlinkMovedOn =>
            "The node runs on data from before the application moved to Flink. Restore a later snapshot, or \
             stop the job and remove or rename the Flink document.";
    }

    "No action is needed":
    "These keywords matter only if they surprise you, or appear often." {
        EndpointUp => "An endpoint or function answers again.";
        MessagesDropped,
        StatesMigrated,
        FlinkDecided => "The node has carried out your command, or a rename that the module declares.";
        SpareBoard =>
            "The cluster is complete, so this board is a spare. It will replace a board that stays offline \
             for `--replace-after`.";
        SessionRenewed, CleanStart =>
            "The node has begun a new session at a broker. The text says what that means for records.";
        BacklogReconnect =>
            "The node has reconnected after a backlog with QoS 0 records, in case the broker is a Mosquitto \
             with `queue_qos0_messages`. That is normal at any broker, and loses no record with QoS 1 or 2.";
        GuardHit, GivenAgain, RetainedAgain =>
            "The broker repeated a record, and the node ignored the duplicate.";
        PacketIdReused,
        UnknownPuback,
        UnknownPubrec,
        UnknownPubcomp,
        UnknownSuback,
        UnknownUnsuback =>
            "The broker used a packet id that the node did not expect.";
        ClientExpired, ClientSessionsEnded =>
            "Persistent sessions and their queues expired, or were deleted after a restore or a loss of \
             data.";
        ClientSessionEvicted =>
            "An offline client's empty session was deleted to make room for another.";
        ConnectionOutdated =>
            "The listener has closed an [outdated connection](listener.md#connections-that-arrive-late), \
             which waited at a frozen board while its client reconnected.";
        MetricsMoved =>
            "The broker refuses topics that begin with `$`, so the [metrics](metrics.md#over-mqtt) are under \
             `fogfun/<node>/`.";
        MetricsLeftOut =>
            "Only 1,000 metrics are published over MQTT. The page for Prometheus has all.";
        KafkaNewTopic => "A Kafka topic was recreated, and is read from its beginning.";
        KafkaLeftOut =>
            "`specific-offsets` omits a Kafka partition, so reading begins at `autoOffsetResetPosition`.";
        KafkaSkipped => "The ingress applied `skipTo`, which you can now remove.";
    }
}

explain! {
    dead_letter_kinds: DeadLetterKind;

    "Functions and dead letters":
    "A *dead letter* is a message or record that the node could not handle and keeps for you. Each has a \
     kind of reason, which you pass to `fogfun dlq` as `--reason`." {
        Failed => "The function rejected the message, or failed on it too often.";
        NotUtf8, NotJson, NotNumber =>
            "The payload is not in the topic's `format`.";
        Id => "The record's id (which selects the function instance) or its message id is missing or \
            invalid.";
        Reused => "At least ten records in a row had [a known message id with another \
            payload](mqtt.md#a-reused-message-id), as after a restart of the device's counter.";
        ReusedQuiet => "The record had a known message id with another payload, and is probably a repeat. \
            The dead letter [raises no alarm](#dead-letters-without-an-alarm).";
        TooLong => "The payload, the function instance's id or the message id is longer than allowed.";
        TooLarge =>
            "The record exceeds `packetBytesMax`, or 8 MiB from Kafka. Its payload is not kept.";
        Topic => "The record's topic matches none of the ingress's topics.";
        NoValue => "The Kafka record is a tombstone. `ignoreTombstones` (`ignore_tombstones` in Python) \
            skips tombstones.";
        NotParcel => "Another program has written to the topic of Flink's results.";
        Router => "A router of the application failed.";
        Storage => "The node could not read the stored message ids by which it detects duplicates.";
        Refused => "The broker or server refused the result, or `dlq add` made it a dead letter.";
        Expired => "The result waited for longer than its egress's `giveUpAfter` (`give_up_after` in Python \
            and Rust).";
        NotPublishable => "A function sent an egress a value that the egress cannot publish or send as a \
            request.";
        Skipped => "A method has [skipped this record](python.md#inputs), and no other has taken it. The \
            dead letter [raises no alarm](#dead-letters-without-an-alarm).";
        EndedTimer => "An [ended object](objects.md#how-an-object-ends) has set a timer for itself, such as a \
            watchdog. The dead letter [raises no alarm](#dead-letters-without-an-alarm).";
        NoSession => "The module no longer has this egress.";
        Other => "An earlier version stored the dead letter without a kind.";
    }
}

explain! {
    counters: Counter;

    "Counters":
    "These are counted in `fogfun_counted_total{counter}`, but not logged." {
        Invocations => "A function has consumed a message.";
        RecordsIn => "The node has accepted a record.";
        RecordsRepeated => "A record was skipped as a duplicate, because its message id was known.";
        RecordsEmpty =>
            "An empty payload was skipped, because the `format` is `number` or `json`.";
        RecordsRetainedIgnored =>
            "A topic's entry skipped a retained record: it ignores them, or has had this one.";
        RecordsUnmatched =>
            "A record was skipped, because its topic does not have the text around a capture, as in \
             `{id}_motion`.";
        RecordsSkipped =>
            "A Python class skipped a record without a field that its method needs. `fogfun dev` shows the \
             field, and so does `status` if the method has skipped all its recent records.";
        RecordsRefused, RepliesOverHttp =>
            "An HTTP ingress refused a record, or a function replied to the HTTP client that sent one.";
        RepliesNotKept =>
            "A reply exceeded [its bounds](http.md#idempotency-keys), so a repeat of its request gets `repeated`.";
        FieldsLeftOut => "A field of an InfluxDB point was omitted, because it was null, NaN or infinite.";
        OperationsEnded => "An asynchronous operation finished.";
        QuestionsFailed =>
            "The node answered a question with a failure instead of making a dead letter. `fogfun why` shows \
             the reason in the calls of the id that asked.";
        AnswersLate => "The answer to a function's question (a request with a timeout) came too late, and \
            was dropped.";
        IntakeClosed, IntakeOpened =>
            "The node stopped accepting records because its memory, storage or dead letters were full, or it \
             resumed. If that is frequent, the board is too slow.";
        EpochFull =>
            "Uncommitted changes reached `epoch_bytes`, so work waited for a commit. If that is frequent, \
             the storage is slow.";
        TooLargeForHelper =>
            "An invocation was too large for a helper process, so it ran in the node's own process.";
        WaitedForMemory, FoldWanted =>
            "A lack of memory has delayed an invocation, or caused a compaction.";
    }
}
