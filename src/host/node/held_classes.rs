//! Releases the classes that wait because their state seems renamed, as soon as no stored value can be lost.
//!
//! The workers hold such a class from the start, because only a search of all stored states can tell whether
//! the old name has values. This task searches at the start, after an edit, after each migration, and after
//! `state release`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use fogfun_core::admin::status::HostStatus;
use fogfun_core::admin::suspected_rename::StoredName;
use fogfun_core::admin::{AdminRequest, AlarmKind, EventText, Rename, StoredStates, SuspectedRename};
use fogfun_process::inbox::Inbox;
use smol::{LocalExecutor, Task};

use super::stored_states::{await_end_of_migration, unrelated_names, visit_stored};
use crate::connections::timeout::timeout;
use crate::dev::is_under_dev;
use crate::event::ShellEvent;
use crate::programs::edits::EditWatch;

/// The handle of the task that releases held classes. Dropping it stops the task.
pub(super) struct HeldClassTask {
    search: Rc<HeldClassSearch>,
    _task: Task<()>,
}

struct HeldClassSearch {
    edits: Rc<EditWatch>,
    /// The module's renames, those of function types first, because a state's rename refers to the new type.
    renames: Vec<Rename>,
    inbox: Arc<Inbox<ShellEvent>>,
    /// The suspects that the last search has confirmed.
    confirmed: RefCell<Vec<SuspectedRename>>,
    withdrawn_types: RefCell<BTreeMap<String, String>>,
}

impl HeldClassTask {
    pub(super) fn start(
        edits: Rc<EditWatch>,
        mut renames: Vec<Rename>,
        executor: &LocalExecutor<'static>,
        inbox: &Arc<Inbox<ShellEvent>>,
    ) -> Self {
        // The program may have restarted with other code while this board was a standby.
        edits.tell_workers();

        renames.sort_by_key(|rename| rename.name.is_some());
        let inbox = Arc::clone(inbox);
        let search = Rc::new(HeldClassSearch {
            edits,
            renames,
            inbox,
            confirmed: RefCell::default(),
            withdrawn_types: RefCell::default(),
        });
        Self { _task: executor.spawn(Rc::clone(&search).repeat()), search }
    }

    pub(super) fn on_request(&self, request: &AdminRequest) {
        let may_release =
            matches!(request, AdminRequest::Migrate { .. } | AdminRequest::UnrelatedNamesSet { .. });
        if may_release && !request.only_reads() {
            self.search.edits.outdate();
        }
    }

    pub(super) fn add_status(&self, status: &mut HostStatus) {
        let confirmed = self.search.confirmed.borrow();
        status.is_surveying_states |= confirmed.is_empty() && !self.search.edits.suspects().is_empty();
        status.suspected_renames.clone_from(&confirmed);
        status.withdrawn_types.clone_from(&self.search.withdrawn_types.borrow());
    }
}

impl HeldClassSearch {
    async fn repeat(self: Rc<Self>) {
        loop {
            let pause = if self.search().await.is_some() { REFRESH_INTERVAL } else { RETRY_PAUSE };
            timeout(pause, self.edits.await_change()).await;
        }
    }

    /// Returns `None` if the search has failed or is outdated, so that all classes keep waiting.
    async fn search(&self) -> Option<()> {
        self.withdrawn_types.replace(self.edits.withdrawn_types().await);

        let mut suspects = self.edits.suspects();
        if !suspects.is_empty() {
            let unrelated = unrelated_names(&self.inbox).await?;
            suspects.retain(|suspect| !unrelated.excuses(suspect));
        }

        let with_values = self.find_values(&suspects).await?;
        let has_values = |(function_type, name): StoredName<'_>| {
            with_values.contains(&(function_type.to_owned(), name.map(str::to_owned)))
        };
        let harmful = suspects.iter().filter(|suspect| suspect.loses_values(has_values));
        let confirmed: Vec<_> = harmful
            .map(|suspect| SuspectedRename { is_under_dev: is_under_dev(), ..suspect.clone() })
            .collect();

        // A class that waits keeps all its suspects, because a migration may give their old names values.
        suspects.retain(|suspect| confirmed.iter().any(|other| other.holds(&suspect.function_type)));
        if !self.edits.release_all_but(suspects).await {
            return None;
        }

        for new in confirmed.iter().filter(|new| !self.confirmed.borrow().contains(new)) {
            let text =
                EventText::new(&new.function_type, &format!("{}. {}", new.text(), SuspectedRename::ADVICE));
            self.inbox.push(ShellEvent::Alarm { kind: AlarmKind::MigrationUnfinished, text });
        }
        self.confirmed.replace(confirmed);
        Some(())
    }

    /// Returns those of the suspects' old and new names that have values.
    async fn find_values(&self, suspects: &[SuspectedRename]) -> Option<BTreeSet<(String, Option<String>)>> {
        let mut found = BTreeSet::new();
        if suspects.is_empty() {
            return Some(found);
        }

        await_end_of_migration(&self.inbox).await;
        let visit = |stored: StoredStates| {
            let name = self.after_renames((&stored.function_type, stored.name.as_deref()));
            if suspects.iter().any(|it| it.former() == name || it.present().any(|new| new == name)) {
                found.insert((name.0.to_owned(), name.1.map(str::to_owned)));
            }
        };
        visit_stored(&self.inbox, visit).await?;
        Some(found)
    }

    /// Returns the name that stored states will have after the module's renames, which may still be waiting
    /// for other boards.
    fn after_renames<'a>(&'a self, mut stored: StoredName<'a>) -> StoredName<'a> {
        for rename in &self.renames {
            if rename.retires(stored) {
                let (function_type, name) = rename.present();
                stored = (function_type, name.or(stored.1));
            }
        }
        stored
    }
}

/// The search is repeated after this time, because the old values may have expired.
const REFRESH_INTERVAL: Duration = Duration::from_secs(3_600);
/// The pause after a search that has failed, as it does while the node cannot commit.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
