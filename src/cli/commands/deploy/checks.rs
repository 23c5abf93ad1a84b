//! Lists every problem that prevents a deployment, each with its remedy. It is pure.

use fogfun_core::admin::SuspectedRename;
use fogfun_core::admin::suspected_rename::StoredName;
use fogfun_core::admin::wording::shell_quoted;
use fogfun_core::support::LAST_RELEASE;
use fogfun_mqtt::listener::ListenerConfig;

use super::address;
use super::application::Application;
use super::application::outline::ModuleSummary;
use super::application::release::{ARCHITECTURES, ReleaseFiles};
use super::application::sdk::PROTOBUF;
use super::application::values::DEVICES_PASSWORD;
use super::board::facts::{BoardFacts, ClusterRole, active};
use super::board::ssh::pasteable;
use super::settings::site::{SETTINGS_FILE, Site};
use super::settings::{ADDRESS, DeploySettings, LISTENER, SNAPSHOTS};
use crate::cli::application::env_file::{VARIABLES_FILE, Variables};
use crate::cli::arguments::SNAPSHOT_INTERVAL_VARIABLE;

const DISABLE_MOSQUITTO: &str = "sudo systemctl disable --now mosquitto";
pub(super) const SET_ASIDE: &str =
    "sudo systemctl disable --now fogfun && sudo mv /var/lib/fogfun /var/lib/fogfun.$(date +%s)";

pub(super) struct PreflightFindings {
    pub(super) problems: Vec<String>,
    /// The problems of a `--restore` whose remedy stops a node or removes its state. The user gets them only
    /// when nothing else prevents the restore.
    pub(super) removals: Vec<String>,
}

pub(super) fn run(
    settings: &DeploySettings,
    application: &Application,
    files: &ReleaseFiles,
    boards: &[BoardFacts],
) -> PreflightFindings {
    let mut checks =
        PreflightChecks { settings, application, files, boards, problems: Vec::new(), removals: Vec::new() };
    checks.addresses();
    checks.problems.extend(address::checks::find_problems(settings, application, boards));
    for board in boards {
        checks.machine(board);
    }
    checks.programs();
    checks.problems.extend(refusals_of_renames(application, boards));
    settings.mode.backend().check(&mut checks);
    if checks.have_all_answered() {
        checks.cluster();
        checks.absence();
    }
    PreflightFindings { problems: checks.problems, removals: checks.removals }
}

/// Refuses each edit that seems to be a rename, unless the code returns to names that all have values.
fn refusals_of_renames(application: &Application, boards: &[BoardFacts]) -> Vec<String> {
    let status = active(boards).and_then(|board| board.node.status.as_ref());
    let unused = status.map(|status| &status.node.unused_states[..]).unwrap_or_default();
    let has_values = |name: StoredName<'_>| {
        unused.iter().any(|it| (it.function_type.as_str(), it.name.as_deref()) == name)
    };
    // A status has no unused fields of objects in Rust. So a stored name that the code spells out is trusted
    // here, and the node holds the class if that name is wrong.
    let knows_fields = status.is_some() && application.package.is_none();
    let returns =
        |it: &SuspectedRename| it.returns_to_values(has_values) || it.is_spelled_out && !knows_fields;
    application.suspects.iter().filter(|it| !returns(it)).map(SuspectedRename::refusal).collect()
}

/// Checks the application folder's environment variables, and that `--unset` names nothing that the folder
/// would set again.
pub(super) fn check_variables(
    settings: &DeploySettings,
    own: &Variables,
    has_file: &dyn Fn(&str) -> bool,
) -> Result<(), String> {
    for code in ["module.yaml", "app.py"].map(|name| settings.site.path(name)) {
        if settings.site.name.is_some() && code.exists() {
            return Err(format!(
                "{}: a site cannot have its own code, because all sites run the same application. Use \
                 variables for the differences between sites.",
                code.display()
            ));
        }
    }
    // The node would read a bare number as milliseconds, and would soon have deleted all older snapshots.
    if let Some(number) = own.get(SNAPSHOT_INTERVAL_VARIABLE).filter(|value| value.parse::<f64>().is_ok()) {
        return Err(format!(
            "{VARIABLES_FILE}: {SNAPSHOT_INTERVAL_VARIABLE} needs a unit, as in {number}min or {number}h."
        ));
    }
    for name in &settings.unset {
        if name == DEVICES_PASSWORD {
            return Err(format!(
                "--unset {name}: the broker needs a password. To change it, write a new one into that file."
            ));
        }
        if own.contains_key(name) {
            return Err(format!("--unset {name}: remove it from {VARIABLES_FILE} first."));
        }
        if ![SNAPSHOTS, LISTENER, ADDRESS].contains(&name.as_str()) && has_file(name) {
            return Err(format!("--unset {name}: remove that file from this folder first."));
        }
    }
    Ok(())
}

/// Returns an error text if a board was deployed as part of another site. A board that was deployed without a
/// site may move to one once the top-level `deploy.conf` lists no boards (`has_home` is false).
pub(super) fn check_site(settings: &DeploySettings, has_home: bool, boards: &[BoardFacts]) -> Option<String> {
    if settings.allows_new_user {
        return None;
    }
    let is_foreign = |site: &Site| *site != settings.site && (site.name.is_some() || has_home);
    let (login, site) = boards.iter().find_map(|board| {
        let site = board.deployed.membership.site.as_ref()?;
        is_foreign(site).then_some((&board.login, site))
    })?;
    let describe = |site: &Site| match &site.name {
        Some(name) => format!("the site `{name}`"),
        None => "the application's own folder".to_owned(),
    };
    Some(format!(
        "{login} is a board of {}, and would move to {}.\n\
         Check the boards in {}. If you mean to move the board, or have renamed its site, add --new-user.",
        describe(site),
        describe(&settings.site),
        settings.site.path(SETTINGS_FILE).display()
    ))
}

/// Refuses a change of the MQTT user with which the node logs in at a named broker. At a hub, each user is a
/// site, so the board would take over another site's sessions.
pub(super) fn check_logins(
    settings: &DeploySettings,
    running: &ModuleSummary,
    new: &ModuleSummary,
) -> Option<String> {
    if settings.allows_new_user || settings.site.name.is_some() {
        return None;
    }
    let changed = |(broker, old)| Some((broker, old, new.logins.get(broker).filter(|user| *user != old)?));
    let (broker, old, new): (&String, &String, &String) = running.logins.iter().find_map(changed)?;
    Some(format!(
        "The boards log in as the user `{old}` at the broker `{broker}`, and would log in as `{new}` \
         instead.\n\
         If `{new}` is another site, give each site its own folder, as docs/guide/fleet.md shows. If the \
         change is intended, add --new-user."
    ))
}

/// Collects the problems that prevent a deployment. Each back end passes its own limits and remedies.
pub(crate) struct PreflightChecks<'c> {
    pub(crate) settings: &'c DeploySettings,
    pub(crate) application: &'c Application,
    pub(crate) files: &'c ReleaseFiles,
    pub(crate) boards: &'c [BoardFacts],
    problems: Vec<String>,
    removals: Vec<String>,
}

/// Tells the user how to build FogFun's package or image, if a board needs one and none was found.
pub(crate) struct ReleaseBuildHint {
    pub(crate) kind: &'static str,
    /// The folder below `target` in which the file appears.
    pub(crate) folder: &'static str,
    pub(crate) command: String,
}

impl<'c> PreflightChecks<'c> {
    /// Whether every board answered. Checks on the set of boards need that, or they would report a silent
    /// board as one that the user forgot to list.
    pub(crate) fn have_all_answered(&self) -> bool {
        self.boards.len() == self.settings.present().count()
    }

    fn addresses(&mut self) {
        let has_local_listener = self.application.listener.as_ref().is_some_and(ListenerConfig::is_loopback);
        if self.settings.boards.len() == 1 {
            if has_local_listener && self.application.has_listener {
                self.add_text("Devices could not reach the listener: give it `address: 0.0.0.0`.".to_owned());
            }
            return;
        }
        if self.application.local_broker.is_some() {
            self.problems.push(
                "The broker `localhost` would be a different one on each board. Use an address that all boards reach.\n\
                 For app.py, or a module.yaml with `address: mqtt://${BROKER:-localhost}`:\n    echo BROKER=HOST >> deploy.env\n\
                 Or make the boards the broker, with --listener or --address."
                    .to_owned(),
            );
        }
        if has_local_listener {
            self.problems
                .push("Other boards could not reach the listener: give it `address: 0.0.0.0`.".to_owned());
        }
    }

    fn machine(&mut self, board: &BoardFacts) {
        let first = self.boards.iter().find(|other| other.address() == board.address());
        if let Some(first) = first.filter(|first| !std::ptr::eq(*first, board)) {
            self.add(board, &format!("is the same machine as {}. Name each board once.", first.login), "");
        }
        let is_of_broker =
            self.application.mosquitto.as_ref().is_some_and(|address| board.has_address(address));
        let gets_broker = is_of_broker && !board.has_broker(&self.application.name);
        let is_new = board.node.role == ClusterRole::Stopped && !board.has_application();
        let of_listener = self.application.listener.as_ref().map(ListenerConfig::ports).unwrap_or_default();
        for port in &board.ports {
            let blocks_listener =
                self.application.has_listener && of_listener.contains(port) && board.has_foreign_port(*port);
            if blocks_listener
                || is_new && self.application.ports.contains(port)
                || gets_broker && *port == 1883
            {
                let mut text = format!(
                    "has a program listening on port {port}, which the application needs. If that is \
                     Mosquitto"
                );
                if blocks_listener && board.has_application() {
                    text += &format!(
                        ", wait until `fogfun status --on {}` says that all is well, so that the node has \
                         read its queue. Then stop it, and repeat this command",
                        shell_quoted(&board.login)
                    );
                }
                text.push(':');
                return self.add(board, &text, DISABLE_MOSQUITTO);
            }
        }

        if self.application.has_listener && of_listener.contains(&1883) && board.network.has_stopped_mosquitto
        {
            let text = "would start Mosquitto at its next boot, which then takes the listener's port:";
            self.add(board, text, DISABLE_MOSQUITTO);
        }
    }

    /// Returns the boards whose running node is in a cluster, and too old to be upgraded while that runs.
    pub(crate) fn boards_that_prevent_upgrade(&self) -> Vec<&'c BoardFacts> {
        let is_member =
            |board: &BoardFacts| board.node.voters > 1 || board.boards.is_some_and(|count| count > 1);
        self.boards.iter().filter(|board| board.is_too_old && is_member(board)).collect()
    }

    /// Reports one of those boards. `stop` is the command that stops its node.
    pub(crate) fn add_too_old(&mut self, board: &BoardFacts, stop: &str) {
        let text = format!(
            "runs a FogFun older than {LAST_RELEASE}, which cannot form a cluster with this one. Stop all \
             boards, which can take two minutes, and then run this command again. Their state is kept:"
        );
        self.add(board, &text, stop);
    }

    /// Requires a known architecture, and a system that `suits` the back end.
    pub(crate) fn system(&mut self, suits: fn(&BoardFacts) -> bool) {
        for board in self.boards {
            if !suits(board) || !ARCHITECTURES.iter().any(|known| board.has_architecture(known.debian)) {
                let text = "needs Raspberry Pi OS, Debian or Ubuntu with systemd, for arm64, armhf or amd64";
                self.add(board, &format!("{text}. For other systems, see docs/reference/install.md."), "");
            }
        }
    }

    pub(crate) fn free_space(&mut self, mib_min: u64) {
        for board in self.boards {
            if let Some(free_mib) = board.free_mib
                && free_mib < mib_min
            {
                let text =
                    format!("has {free_mib} MiB free on disk, and needs {mib_min}. This may free enough:");
                self.add(board, &text, "sudo apt clean && sudo journalctl --vacuum-size=20M");
            }
        }
    }

    /// Reports each board that has a different application. `removal` returns the shell command that removes
    /// an application, given its name.
    pub(crate) fn other_application(&mut self, removal: fn(&str) -> String) {
        let name = &self.application.name;
        for board in self.boards {
            if let Some(other) = board.names.first()
                && !board.names.contains(name)
            {
                let text = format!(
                    "has the application `{other}`, and this is `{name}`. If they are the same, write \
                     name={other} into deploy.conf.\n\
                     To remove `{other}` and keep its state:"
                );
                self.add_removal(board, &text, &removal(other));
            }
        }
    }

    /// Reports the missing packages of all boards, with one command that installs them.
    pub(crate) fn packages(&mut self, required: &[&str]) {
        let mut missing = Vec::new();
        let mut commands = Vec::new();
        for board in self.boards {
            // The board needs no Debian package of protobuf if the bundle brings it, or pip can fetch it.
            let gets_protobuf = self.application.sdk.is_some() || board.has("python3-venv");
            let has = |package: &str| board.has(package) || package == PROTOBUF && gets_protobuf;
            let mut lacks: Vec<&str> = required.iter().copied().filter(|package| !has(package)).collect();
            if self.application.shared_address.is_some() && !board.has("keepalived") {
                lacks.push("keepalived");
            }
            if board.lacks_docker_cli {
                lacks.push("docker-cli");
            }
            if self.settings.boards.len() == 1
                && self.application.local_broker == Some(1883)
                && !board.ports.contains(&1883)
            {
                lacks.push("mosquitto");
            }
            if !lacks.is_empty() {
                missing.push(format!("{} is missing {}.", board.login, lacks.join(", ")));
                commands.push(pasteable(
                    &board.login,
                    &format!("sudo apt update && sudo apt install -y {}", lacks.join(" ")),
                ));
            }
        }
        if !missing.is_empty() {
            let text = "Install what is missing, or start it if it is only stopped:";
            self.problems.push(format!("{} {text}\n    {}", missing.join(" "), commands.join(" &&\n    ")));
        }
    }

    fn programs(&mut self) {
        if self.application.package.is_none() {
            return;
        }
        for architecture in self.architectures(|board| self.files.program_for(board).is_none()) {
            let text = "answered too late, so no binary was built for it. Run the command again.";
            self.problems.push(format!("A board with {architecture} {text}"));
        }
    }

    /// Reports a problem if a board has no FogFun, and no recent enough package or image was found for it.
    /// `advice` says how to build one, given the path of FogFun's git clone and the missing architectures.
    pub(crate) fn release(&mut self, advice: impl Fn(&str, &[&str]) -> ReleaseBuildHint) {
        let files = self.files;
        // A new board's FogFun must be no older than the oldest installed one, to read the others' data.
        let oldest = self.boards.iter().filter(|board| board.has("fogfun")).map(|board| &board.build).min();
        let missing = self.architectures(|board| {
            !board.has("fogfun") && files.upgrade_for(board).is_none_or(|file| Some(&file.build) < oldest)
        });
        if missing.is_empty() {
            return;
        }
        let clone = files
            .clone
            .as_ref()
            .map_or_else(|| "CLONE".to_owned(), |clone| shell_quoted(&clone.to_string_lossy()));
        let ReleaseBuildHint { kind, folder, command } = advice(&clone, &missing);
        let mut text = format!(
            "No current {kind} of FogFun for {} was found. Build it in your clone of FogFun:\n    {command}",
            missing.join(", ")
        );
        if files.clone.is_none() || self.settings.release().is_some() {
            text += &format!(
                "\nThen add --release {clone}/target/{folder}, or name another folder with a release's files."
            );
        }
        self.problems.push(text);
    }

    /// Returns the architectures of the boards that `is_meant` selects.
    pub(crate) fn architectures(&self, is_meant: impl Fn(&BoardFacts) -> bool) -> Vec<&'static str> {
        let is_used =
            |name: &&str| self.boards.iter().any(|board| board.has_architecture(name) && is_meant(board));
        ARCHITECTURES.iter().map(|architecture| architecture.debian).filter(is_used).collect()
    }

    fn cluster(&mut self) {
        let boards = self.boards;
        for (index, board) in boards.iter().enumerate() {
            if let Some(other) = boards[..index].iter().find(|other| are_of_different_clusters(board, other))
            {
                self.add(
                    board,
                    &format!(
                        "and {} belong to different clusters. Name the boards of only one cluster.",
                        other.login
                    ),
                    "",
                );
            }
        }

        let is_lone = |board: &&BoardFacts| board.has_data && board.boards.is_none();
        let mut lone = boards.iter().filter(is_lone);
        // A member that is stopped cannot report whether its cluster was formed, so its data counts as a
        // member's.
        let is_member = |board: &&BoardFacts| {
            board.node.cluster.is_some()
                || board.has_data && board.boards.is_some() && board.node.role == ClusterRole::Stopped
        };
        if let Some(first) = boards.iter().find(is_member).or_else(|| lone.next()) {
            for board in lone {
                let text = format!(
                    "and {} both have state, but a cluster can start from only one board's state. To move \
                     one aside:",
                    first.login
                );
                self.add_removal(board, &text, SET_ASIDE);
            }
        }

        let members = boards.iter().filter(|board| board.boards.is_some() || board.node.cluster.is_some());
        let named = members.count() + self.settings.absent.len();
        let size = |board: &BoardFacts| match board.node.voters {
            0 | 1 => board.boards.unwrap_or(1),
            voters => voters,
        };
        if let Some(board) =
            boards.iter().find(|board| size(board) > self.settings.boards.len() || board.node.reached > named)
        {
            self.add(board, &format!("is in a cluster of {} boards. Name all of them.", size(board)), "");
        }
    }

    fn absence(&mut self) {
        let count = self.settings.boards.len();
        if !self.settings.absent.is_empty() && self.boards.iter().all(|board| board.boards != Some(count)) {
            self.problems.push(format!(
                "These boards are not a cluster of {count} yet, and all of them must answer to form one. \
                 Leave out --without."
            ));
        }
    }

    pub(crate) fn boards_that_prevent_restore(&self) -> Vec<&'c BoardFacts> {
        let name = &self.application.name;
        if pending_restore(self.settings, self.boards).is_none() || !self.have_all_answered() {
            return Vec::new();
        }
        self.boards.iter().filter(|board| board.has_state(name) || board.swarm.stack.is_some()).collect()
    }

    pub(crate) fn add_text(&mut self, text: String) {
        self.problems.push(text);
    }

    /// Adds a sentence about a board, and the command that fixes it there unless that is empty.
    pub(crate) fn add(&mut self, board: &BoardFacts, text: &str, command: &str) {
        self.problems.push(problem_of(board, text, command));
    }

    /// Like [`Self::add`], for a remedy that stops a node or removes its state.
    pub(crate) fn add_removal(&mut self, board: &BoardFacts, text: &str, command: &str) {
        let list = if self.settings.restore.is_some() { &mut self.removals } else { &mut self.problems };
        list.push(problem_of(board, text, command));
    }
}

/// Returns the value of `--restore`, unless an interrupted run has restored that snapshot already.
pub(super) fn pending_restore<'s>(settings: &'s DeploySettings, boards: &[BoardFacts]) -> Option<&'s str> {
    let has_it = |board: &BoardFacts| board.restored == settings.restore && board.has_state(&settings.name);
    if boards.iter().any(has_it) { None } else { settings.restore.as_deref() }
}

fn problem_of(board: &BoardFacts, text: &str, command: &str) -> String {
    let mut problem = format!("{} {text}", board.login);
    if !command.is_empty() {
        problem += &format!("\n    {}", pasteable(&board.login, command));
    }
    problem
}

fn are_of_different_clusters(one: &BoardFacts, other: &BoardFacts) -> bool {
    let keys = one.secret("cluster-key").zip(other.secret("cluster-key"));
    let numbers = one.node.cluster.zip(other.node.cluster);
    keys.is_some_and(|(one, other)| one != other) || numbers.is_some_and(|(one, other)| one != other)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn problems_of(suspect: SuspectedRename, package: Option<&str>, unused: &Value) -> String {
        let application = Application {
            suspects: vec![suspect],
            package: package.map(str::to_owned),
            ..Application::default()
        };
        let mut board = BoardFacts::parse("a", "");
        board.node.role = ClusterRole::Active;
        board.node.status = Some(Box::new(json!({ "node": { "unused_states": unused } }).into()));
        let settings = DeploySettings::default();
        run(&settings, &application, &ReleaseFiles::default(), &[board]).problems.concat()
    }

    fn suspect() -> SuspectedRename {
        SuspectedRename {
            function_type: "home/meter".to_owned(),
            name: Some("total".to_owned()),
            new_names: vec!["energy".to_owned()],
            finding: "app.py:4: it seems renamed".to_owned(),
            remedy: "keep its name".to_owned(),
            ..SuspectedRename::default()
        }
    }

    #[test]
    fn a_suspected_rename_is_refused_with_its_line_and_without_a_command() {
        let problems = problems_of(suspect(), None, &json!([]));
        assert!(problems.contains("app.py:4") && problems.contains("keep its name"), "{problems}");
        assert!(!problems.contains("fogfun state"), "{problems}");
    }

    #[test]
    fn code_may_return_to_a_name_that_has_values() {
        let unused = json!([{ "function_type": "home/meter", "name": "energy", "ids": 1 }]);
        assert!(!problems_of(suspect(), None, &unused).contains("seems renamed"));

        let spelled_out = || SuspectedRename { is_spelled_out: true, ..suspect() };
        assert!(problems_of(spelled_out(), None, &json!([])).contains("seems renamed"));
        assert!(!problems_of(spelled_out(), Some("home"), &json!([])).contains("seems renamed"));
    }
}
