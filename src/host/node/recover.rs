//! Carries out `cluster recover`: watches the other boards and the brokers, and recovers if all stay silent.
//!
//! The watch for other running boards has its own thread, so the board keeps answering `status` and its
//! peers. If the operator interrupts the command, the watch stops and changes nothing.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::{Duration, Instant};

use fogfun_cluster::MissingMemberWatch;
use fogfun_core::admin::status::ClusterStatus;
use fogfun_core::admin::{AdminAnswer, AdminReply, AdminRequest};
use fogfun_module::Application;
use fogfun_process::inbox::Inbox;
use fogfun_process::{failpoint, spawn_thread};
use smol::channel::Sender;

use crate::cluster::member::MemberCommand;
use crate::connections::broker_watch::{ActiveBoardDetector, ActiveBoardVerdict};
use crate::operator::admin;

/// Starts `cluster recover` by watching for other running boards, and returns at once.
pub(super) fn begin(
    commands: &Arc<Inbox<MemberCommand>>,
    application: &Arc<Application>,
    answer: Sender<AdminAnswer>,
) {
    let recovery =
        RecoveryWatch { commands: Arc::clone(commands), application: Arc::clone(application), answer };
    let asked = move |cluster: ClusterStatus| {
        // If the thread cannot start, the client sees that its request went unanswered.
        let _no_thread = spawn_thread("recover", move || recovery.run(cluster.number));
    };
    commands.push(MemberCommand::Status(Box::new(asked)));
}

struct RecoveryWatch {
    commands: Arc<Inbox<MemberCommand>>,
    application: Arc<Application>,
    answer: Sender<AdminAnswer>,
}

impl RecoveryWatch {
    /// Watches for other running boards, and then either starts `cluster recover` or answers with a refusal.
    /// `cluster` is the identity in the cluster's client ids.
    fn run(self, cluster: Option<u64>) {
        let watched = self.watch(cluster);
        let answer = admin::replier(self.answer);
        match watched {
            Ok(()) => self.commands.push(MemberCommand::Boards { request: AdminRequest::Recover, answer }),
            Err(text) => answer(AdminReply::Error { text }),
        }
    }

    /// Watches the peer links and the brokers for signs that another board is running. Fails at the first
    /// sign, with the reason for refusing `cluster recover`.
    fn watch(&self, cluster: Option<u64>) -> Result<(), String> {
        let boards = self.check_boards(None)?;
        let until = Instant::now() + watch_time();
        let mut brokers =
            cluster.map(|cluster| ActiveBoardDetector::begin(&self.application, cluster, until));
        loop {
            std::thread::sleep(CHECK_EVERY);
            let is_over = until <= Instant::now();
            let finding = brokers.as_mut().map_or(ActiveBoardVerdict::Nothing, ActiveBoardDetector::poll);
            self.check_boards(Some(boards.clone()))?;
            if self.answer.is_closed() {
                return Err("the command was interrupted".to_owned());
            }
            match finding {
                ActiveBoardVerdict::InUse { client_id } => {
                    return Err(format!(
                        "another board is active: it uses the client id `{client_id}` at the broker. Repair the network between the boards"
                    ));
                }
                ActiveBoardVerdict::Nothing if is_over => return Ok(()),
                ActiveBoardVerdict::Nothing | ActiveBoardVerdict::Pending => {}
            }
        }
    }

    /// Asks the member thread for other boards' signs of life since `watch` began. Without a watch, begins
    /// one.
    fn check_boards(&self, watch: Option<MissingMemberWatch>) -> Result<MissingMemberWatch, String> {
        let (answer, answered) = sync_channel(1);
        self.commands.push(MemberCommand::WatchForLife { watch, answer });
        answered.recv().map_err(|_| "the node is stopping".to_owned())?
    }
}

/// Returns how long `cluster recover` watches for other running boards. Tests shorten it with an environment
/// variable, which only builds with failpoints read.
fn watch_time() -> Duration {
    let shortened = if failpoint::IS_BUILT_IN { std::env::var("FOGFUN_RECOVER_WATCH_MS").ok() } else { None };
    shortened.and_then(|ms| ms.parse().ok()).map_or(MissingMemberWatch::TIME.into(), Duration::from_millis)
}

/// How often `cluster recover` checks for signs that another board is running. It is shorter than a round of
/// gossip, so that no report is missed.
const CHECK_EVERY: Duration = Duration::from_millis(200);
