//! The cluster's status: which board is active, how current each replica is, and what this board waits for.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;

use fogfun_advice::referral;
use fogfun_cluster::checkpoint::MajorityDigest;
use fogfun_cluster::members::MEMBERS_MAX;
use fogfun_cluster::membership::{JoiningBoard, MembershipStage};
use fogfun_cluster::peer_info::{BoardFault, GossipTable, PeerInfo};
use fogfun_cluster::{BoardId, Member, MemberStatus, Members, Membership};
use fogfun_core::admin::backups::BackupStatus;
use fogfun_core::admin::reasons::Exclusion;
use fogfun_core::admin::status::{BoardStatus, ClusterStatus, Comparison, FaultStatus, TwinStatus};
use fogfun_core::admin::wording::is_or_are;
use fogfun_core::support::DataFeatures;
use fogfun_process::clock::wall_ms;

use super::BoardNames;
use crate::cluster::links::PeerLinks;
use crate::cluster::routes::{BoardAddresses, HttpRoute, LinkedBoard, ListenerRoutes, RouteToLeader};
use crate::compute::status_of;

/// A read-only view of this board's cluster state, which builds the texts for `status` and the log, with
/// board names in place of ids.
pub(super) struct StatusView<'m> {
    pub(super) member: &'m Member,
    membership: &'m Membership,
    table: &'m GossipTable,
    links: &'m PeerLinks,
    names: &'m BoardNames,
}

impl<'m> StatusView<'m> {
    pub(super) fn new(member: &'m Member, links: &'m PeerLinks, names: &'m BoardNames) -> Self {
        Self { member, membership: member.membership(), table: member.table(), links, names }
    }

    /// Returns one line for the log and the service manager that says which board is active, or why none is.
    pub(super) fn summary(&self) -> String {
        self.describe_other_number().map_or_else(|| self.state(), |why| format!("no board is active: {why}"))
    }

    /// Says which board is active, or why none is, and which boards are unreachable.
    pub(super) fn state(&self) -> String {
        let member = match self.membership.stage() {
            MembershipStage::Founding(JoiningBoard { founding, .. }) => {
                let here = if founding.may_join() { "this board is waiting" } else { "no board is active" };
                return format!(
                    "{here}: {}{}",
                    founding.waits_for(self.admission().as_ref()),
                    unreachable_suffix(&self.links.not_reached())
                );
            }
            MembershipStage::Member(member) => member.status(),
            MembershipStage::Waiting(waiting) => return format!("this board is waiting: {}", waiting.why),
            MembershipStage::LeftBehind { why } => return format!("this board is not in the cluster: {why}"),
        };

        let serves = match member.leader {
            Some(board) if board == self.own() => "this board is active".to_owned(),
            Some(board) => format!("{} is active, this board is a standby", self.name_of(board)),
            None if self.membership.is_replaced() => format!("this board is not in the cluster: {REPLACED}"),
            None => match self.waits_for(&member.members) {
                Some(why) => format!("no board is active: {why}"),
                None => "no board is active yet".to_owned(),
            },
        };

        let refused = self
            .refused()
            .iter()
            .map(|name| {
                format!(
                    "; {name} has separate state and \
                cannot join"
                )
            })
            .collect::<String>();
        let away = self.away(&member.members);
        let not_found = self.links.not_found().join(", ");
        let not_found = match not_found.is_empty() || !away.is_empty() {
            true => String::new(),
            false => format!("; host name not found: {not_found}"),
        };

        serves + &unreachable_suffix(&away) + &not_found + &refused
    }

    pub(super) fn status(&self, set_aside: &[PathBuf]) -> ClusterStatus {
        let own = match self.membership.stage() {
            MembershipStage::Founding(JoiningBoard { founding, .. }) => ClusterStatus {
                waits: Some(founding.waits_for(self.admission().as_ref())),
                spare: founding.waits_as_spare(self.admission().as_ref()),
                joins: founding.can_be_admitted(self.admission().as_ref()),
                away: self.links.not_reached(),
                ..ClusterStatus::default()
            },
            MembershipStage::Member(member) => {
                self.member_status(&member.status(), member.runtime_ms(super::now()))
            }
            MembershipStage::Waiting(waiting) => ClusterStatus {
                outside: Some(waiting.why.clone()),
                brings: true,
                number: Some(waiting.cluster),
                ..ClusterStatus::default()
            },
            MembershipStage::LeftBehind { why } => {
                ClusterStatus { outside: Some(why.clone()), ..ClusterStatus::default() }
            }
        };

        // The operator may have removed a set-aside data directory since the node started.
        let set_aside = set_aside.iter().filter(|directory| directory.exists());
        let set_aside: Vec<String> = set_aside.map(|directory| directory.display().to_string()).collect();
        let starting = own.outside.is_none() && self.member.is_starting(super::now());

        ClusterStatus {
            links: self.links.status(),
            set_aside,
            twins: self.twins(),
            too_old: self.links.too_old(),
            backups: self.backups(),
            other_number: self.describe_other_number(),
            relay_failure: self.member.about().relay_failure.clone(),
            starting,
            stopping: self.member.is_stopping(),
            replacement: self.replacement(),
            ..own
        }
    }

    fn member_status(&self, now: &MemberStatus, runtime_ms: u64) -> ClusterStatus {
        let names = |boards: BTreeSet<BoardId>| -> Vec<String> {
            boards.into_iter().map(|board| self.name_of(board)).collect()
        };
        let compared = self.compared(now, runtime_ms);
        let disputed = self.table.checkpoints().disputed(&now.members, |board| self.is_here(board));
        let has_damaged_log = |board: &BoardId| {
            self.is_here(*board) && self.table.get(*board).is_some_and(|it| it.is_log_damaged == Some(true))
        };

        ClusterStatus {
            own_name: self.own_name(),
            copying: self.member.is_copying(),
            compared,
            damaged_logs: names(now.members.voters.iter().copied().filter(has_damaged_log).collect()),
            disputed: names(disputed),
            serves: now.leader.map(|board| self.name_of(board)),
            waits: if now.leader.is_none() { self.waits_for(&now.members) } else { None },
            outside: (self.membership.is_replaced() && now.leader.is_none())
                .then(|| Exclusion::MayHaveOwnData(REPLACED.to_owned())),
            away: self.away(&now.members),
            refused: self.refused(),
            joining: now.members.learners.iter().map(|board| self.name_of(*board)).collect(),
            wanted: self.membership.boards(),
            other_module: self.boards_with_other_module(),
            lower_limits: self.with_lower_limits(&now.members),
            smaller_disk: self.with_smaller_disk(),
            fewer_features: self.with_fewer_features(&now.members),
            majority: now.members.majority(),
            boards: now.members.voters.iter().map(|board| self.board_status(*board, now)).collect(),
            term: now.term,
            takeovers: self.too_many_takeovers(),
            number: Some(now.members.cluster),
            committed: now.committed,
            write_blocked: now.write_blocked.clone(),
            ..ClusterStatus::default()
        }
    }

    fn with_smaller_disk(&self) -> Option<String> {
        let (bytes, board) = self.member.least_free_bytes()?;
        (Some(bytes) != self.member.about().free_bytes).then(|| self.name_of(board))
    }

    fn board_status(&self, board: BoardId, now: &MemberStatus) -> BoardStatus {
        let away = self.membership.away_since(board);
        let away = away.map(|since| (super::now() - since).as_millis());
        let peer_info = self.table.get(board);

        BoardStatus {
            name: self.name_of(board),
            away_ms: away,
            heard_by: away.map(|_| self.heard_by(board)),
            synced: now.synced.get(&board).copied().or(peer_info.map(|peer_info| peer_info.synced)),
            lacks: now.lacks.get(&board).copied(),
            is_stuck: self.member.is_stuck(board),
            folded: peer_info.map(|peer_info| peer_info.folded),
            version: peer_info.map(|peer_info| peer_info.version.clone()),
            faults: self.faults_of(board, |peer_info| &peer_info.faults),
            obstacles: self.faults_of(board, |peer_info| &peer_info.obstacles),
            given_up: peer_info.and_then(|peer_info| peer_info.given_up),
            other_code: self.other_code(board),
            has_other_users: (self.member.about().users)
                .zip(peer_info.and_then(|peer_info| peer_info.users))
                .is_some_and(|(own, other)| own != other && board != self.own() && away.is_none()),
            relay_failure: if away.is_none() && now.leader != Some(board) {
                peer_info.and_then(|peer_info| peer_info.relay_failure.clone())
            } else {
                None
            },
            compute: peer_info.and_then(|peer_info| peer_info.compute.as_ref()).map(status_of),
            page: peer_info.and_then(|peer_info| {
                let shares_machine = peer_info.host == self.member.about().host;
                referral::page_url(&self.name_of(board), peer_info.page?, shares_machine)
            }),
            has_calls: peer_info.is_some_and(|peer_info| peer_info.has_calls.is_some()),
        }
    }

    fn backups(&self) -> Vec<BackupStatus> {
        let mut backups = Vec::new();
        let mut are_on = false;
        for (board, row) in self.table.others().chain([(self.own(), self.member.about())]) {
            let Some(snapshots) = &row.snapshots else { continue };
            let newest = snapshots.newest.as_ref();
            are_on |= snapshots.has_destination;
            backups.push(BackupStatus {
                board: self.name_of(board),
                can_store: snapshots.has_destination && snapshots.failure.is_none(),
                failure: snapshots.failure.clone(),
                newest: newest.map(|it| it.name.clone()),
                made_ms: newest.map_or(0, |it| it.made_ms),
                is_writer: newest.is_some_and(|it| it.writer == Some(board)),
            });
        }
        if are_on { backups } else { Vec::new() }
    }

    /// The routes to the leader's ports, and the boards that may forward connections to this board.
    pub(super) fn routes(&self) -> BoardAddresses {
        let route = || {
            let (term, leader) = self.leader()?;
            let (from, host) = self.links.ends(leader.0)?;
            let about = self.table.get(leader)?;
            let port = about.listener_port?;
            Some(RouteToLeader {
                term,
                from,
                to: SocketAddr::new(about.listener_address.unwrap_or(host), port),
            })
        };
        let linked = self.links.boards().into_iter().filter_map(|board| Some(self.links.ends(board)?.1));
        let listener = ListenerRoutes { leader: route(), linked: linked.collect() };
        BoardAddresses { listener, http: self.http_routes() }
    }

    fn http_routes(&self) -> Vec<HttpRoute> {
        let describe = |board: BoardId| {
            let (from, host) = self.links.ends(board.0)?;
            Some(LinkedBoard { from, host, http_ports: self.table.get(board)?.http_ports.as_deref() })
        };
        let leader = self.leader().and_then(|(term, board)| Some((term, describe(board)?)));
        let linked: Vec<_> = self.links.boards().into_iter().map(BoardId).filter_map(describe).collect();
        let ports = self.member.about().http_ports.iter().flatten();
        ports.map(|(name, own)| HttpRoute::choose(name, *own, leader, &linked)).collect()
    }

    /// Returns the twins (duplicates of another board, barred from the cluster) that connect to this board:
    /// the id that each has copied, and its name.
    pub(super) fn twins_in_reach(&self) -> Vec<(BoardId, String)> {
        let linked = self.connected().filter_map(|(board, row)| Some((row.twin_of?, self.name_of(board))));
        linked.take(MEMBERS_MAX).collect()
    }

    /// Returns the twins (duplicates of another board) that are barred from the cluster, as seen by this
    /// board or by a connected board. Empty if this board is outside the cluster.
    fn twins(&self) -> Vec<TwinStatus> {
        if matches!(self.membership.stage(), MembershipStage::Waiting(_) | MembershipStage::LeftBehind { .. })
        {
            return Vec::new();
        }
        let mut twins = self.twins_in_reach();
        // Boards may report the same twin under different names. To list it only once, take each member's
        // twins from the first board that reports any.
        for (_, row) in self.connected().filter(|(_, row)| row.twin_of.is_none()) {
            let is_new = |(of, _): &&(BoardId, String)| twins.iter().all(|(known, _)| known != of);
            let reported: Vec<_> = row.twins.iter().flatten().filter(is_new).cloned().collect();
            twins.extend(reported);
        }
        twins.into_iter().map(|(of, name)| TwinStatus { name, of: self.name_of(of) }).collect()
    }

    fn too_many_takeovers(&self) -> Option<u64> {
        let now = super::now();
        self.member.is_unsettled(now).then(|| self.member.takeovers(now))
    }

    /// The term and its leader. A board outside the cluster, such as a spare, knows them from gossip.
    fn leader(&self) -> Option<(u64, BoardId)> {
        match self.membership.status() {
            Some(MemberStatus { term, leader, .. }) if !self.membership.is_replaced() => {
                Some((term, leader?))
            }
            _ => self.connected().filter_map(|(board, row)| Some((row.leads_in?, board))).max(),
        }
    }

    /// Returns the result of the last comparison of the boards' data. A result without a difference is
    /// outdated, and not returned, if a member or an LMDB base has been replaced since.
    fn compared(&self, member: &MemberStatus, now_ms: u64) -> Option<Comparison> {
        let MajorityDigest { checkpoint, same, other } = self.table.checkpoints().whole(&member.members)?;
        let age_ms = now_ms.saturating_sub(checkpoint.runtime_ms);
        let is_newest = member.committed <= checkpoint.position.index;
        let mut repairs = same.iter().filter_map(|board| self.table.get(*board)?.repaired_ms);
        let is_outdated = checkpoint.position.index < member.members_index
            || !is_newest && repairs.any(|at_ms| at_ms > wall_ms().saturating_sub(age_ms));
        let [same, other] =
            [same, other].map(|boards| Vec::from_iter(boards.iter().map(|it| self.name_of(*it))));
        (!is_outdated || !other.is_empty()).then_some(Comparison { age_ms, is_newest, same, other })
    }

    pub(super) fn own(&self) -> BoardId {
        BoardId(self.links.board())
    }

    pub(super) fn own_name(&self) -> String {
        self.links.own_name()
    }

    fn is_here(&self, board: BoardId) -> bool {
        self.membership.is_here(board)
    }

    pub(super) fn name_of(&self, board: BoardId) -> String {
        let name = self.known_name(board).or_else(|| self.inferred_name(board));
        name.unwrap_or_else(|| format!("board {:016x}", board.0))
    }

    /// The names of the other members and of the connected boards.
    pub(super) fn known_names(&self) -> BTreeMap<BoardId, String> {
        let members = self.membership.member().into_iter().flat_map(|member| member.members().all());
        let boards = members.chain(self.membership.connected().iter().copied());
        let others = boards.filter(|board| *board != self.own());
        others.filter_map(|board| Some((board, self.known_name(board)?))).collect()
    }

    /// Guesses the name of a voter that this board has never heard of. The voter is assumed to be one of the
    /// peers that are unreachable or run outside the cluster, if there are as many such peers as voters
    /// without a name.
    fn inferred_name(&self, board: BoardId) -> Option<String> {
        let voters = self.membership.status()?.members.voters;
        let known: Vec<_> = voters.iter().filter_map(|voter| self.known_name(*voter)).collect();
        let outside = self.links.boards().into_iter().filter(|board| !voters.contains(&BoardId(*board)));
        let outside = outside.filter_map(|board| self.links.name_of(board));
        let peers = self.links.status().not_reached.into_keys().chain(outside);
        let peers: BTreeSet<_> = peers.filter(|peer| !known.contains(peer)).collect();
        let peers = Vec::from_iter(peers);
        (voters.contains(&board) && known.len() + peers.len() == voters.len()).then(|| match &peers[..] {
            [only] => only.clone(),
            several => format!("{} ({:08x})", several.join(" or "), board.0 & 0xffff_ffff),
        })
    }

    /// Returns a board's name, if known: from a link, or else as saved by an earlier process, or else its
    /// host name from gossip if that is unique.
    fn known_name(&self, board: BoardId) -> Option<String> {
        let host = || {
            let host = &self.table.get(board)?.host;
            let others = self.table.others().filter(|(other, _)| *other != board);
            let mut hosts = others.map(|(_, peer_info)| &peer_info.host).chain([&self.member.about().host]);
            hosts.all(|other| other != host).then(|| host.clone())
        };
        self.links
            .name_of(self.returned_as(board).unwrap_or(board).0)
            .or_else(|| self.names.get(board))
            .or_else(host)
            .filter(|name| !name.is_empty())
    }

    /// Returns the connected non-voter that has the same host name as the unreachable voter `board`. Returns
    /// `None` if a third board has that host name too, because the name then identifies no machine.
    fn returned_as(&self, board: BoardId) -> Option<BoardId> {
        let voters = &self.membership.member()?.members().voters;
        if !voters.contains(&board) || self.is_here(board) {
            return None;
        }
        let host = &self.table.get(board)?.host;
        let mut namesakes = self.table.others().filter(|(other, row)| *other != board && row.host == *host);
        let (new, _) = namesakes.next()?;
        let is_only = namesakes.next().is_none() && self.member.about().host != *host;
        (is_only && self.is_here(new) && !voters.contains(&new)).then_some(new)
    }

    /// Names the members without a link to this board. If a name is unknown, lists the unreachable peers,
    /// unless they are too few to account for those members.
    fn away(&self, members: &Members) -> Vec<String> {
        let away: Vec<BoardId> =
            members.voters.iter().copied().filter(|board| !self.is_here(*board)).collect();
        let is_named = away.iter().all(|board| self.known_name(*board).is_some());
        let is_whole = members.voters.len() >= self.membership.boards();
        let peers = self.links.not_reached();
        if is_named && is_whole || peers.len() < away.len() {
            return away.into_iter().map(|board| self.name_of(board)).collect();
        }
        peers
    }

    /// Returns the problems that `board` last reported: `which` selects those that need the operator, or
    /// those that would keep it from serving. Empty if the board is unreachable, since the list may be
    /// outdated.
    fn faults_of(
        &self,
        board: BoardId,
        which: fn(&PeerInfo) -> &Option<Vec<BoardFault>>,
    ) -> Vec<FaultStatus> {
        let peer_info = if self.is_here(board) { self.table.get(board) } else { None };
        let faults = peer_info.and_then(|peer_info| which(peer_info).as_deref()).unwrap_or_default();
        faults.iter().cloned().map(|BoardFault { kind, text }| FaultStatus { kind, text }).collect()
    }

    /// The gossip of the connected boards.
    pub(super) fn connected(&self) -> impl Iterator<Item = (BoardId, &PeerInfo)> {
        self.table.others().filter(|(board, _)| self.is_here(*board))
    }

    /// While a new cluster is being founded, describes the peers whose `--boards` differs from this board's.
    /// Returns `None` if the cluster exists already, because the numbers may differ while boards join it.
    fn describe_other_number(&self) -> Option<String> {
        let MembershipStage::Founding(JoiningBoard { founding, .. }) = self.membership.stage() else {
            return None;
        };
        if founding.may_join() {
            return None;
        }
        let own = self.membership.boards() as u64;
        let differs = |(board, row): (BoardId, &PeerInfo)| {
            let boards = row.boards.filter(|boards| *boards != own)?;
            Some(format!("{} with --boards {boards}", self.name_of(board)))
        };
        let others: Vec<_> = self.connected().filter_map(differs).collect();
        (!others.is_empty())
            .then(|| format!("this board was started with --boards {own}, and {}", others.join(", ")))
    }

    /// The names of connected boards that run a different module.
    fn boards_with_other_module(&self) -> Vec<String> {
        let others = self.connected().filter(|(_, row)| row.module != self.member.about().module);
        others.map(|(board, _)| self.name_of(board)).collect()
    }

    /// The members that are known to have lower limits on sizes than this board.
    fn with_lower_limits(&self, members: &Members) -> Vec<String> {
        let value_bytes = |row: &PeerInfo| row.support().sizes.value_bytes;
        let own_bytes = value_bytes(self.member.about());
        let is_lower =
            |board: &BoardId| self.table.get(*board).is_some_and(|row| value_bytes(row) < own_bytes);
        members.all().filter(is_lower).map(|board| self.name_of(board)).collect()
    }

    /// The members that are known to understand fewer kinds of stored data than this board.
    fn with_fewer_features(&self, members: &Members) -> Vec<String> {
        let is_older = |board: &BoardId| {
            self.table.get(*board).is_some_and(|row| row.support().features < DataFeatures::ALL)
        };
        members.all().filter(is_older).map(|board| self.name_of(board)).collect()
    }

    /// Names the parts of the application's code that differ between the connected `board` and this board.
    fn other_code(&self, board: BoardId) -> Vec<String> {
        let other = self.connected().find(|(other, _)| *other == board);
        other.map(|(_, other)| self.member.about().other_code(other)).unwrap_or_default()
    }

    pub(super) fn heard_by(&self, board: BoardId) -> Vec<String> {
        self.member.heard_by(board).map(|other| self.name_of(other)).collect()
    }

    /// Boards whose state belongs to another cluster.
    fn refused(&self) -> Vec<String> {
        self.membership.foreign_peers().iter().map(|board| self.name_of(*board)).collect()
    }

    /// Why no board can become active, if a majority is missing or silent.
    fn waits_for(&self, members: &Members) -> Option<String> {
        let all = members.voters.len();
        let majority = members.majority();
        let here = members.voters.iter().filter(|board| self.is_here(**board)).count();
        // A joining board does not know the members yet.
        if here < majority && all > 0 {
            let are = is_or_are(here as u64);
            return Some(format!("{here} of {all} boards {are} reachable, and {majority} are needed"));
        }
        let is_silent = members.voters.contains(&self.own()) && self.member.is_leaderless(super::now());
        is_silent.then(|| "the other boards are connected, but no majority answers".to_owned())
    }
}

const REPLACED: &str = "the other boards have replaced this one";

fn unreachable_suffix(away: &[String]) -> String {
    if away.is_empty() { String::new() } else { format!("; unreachable: {}", away.join(", ")) }
}
