//! The option `--on BOARD`: runs a command at the node of that board, in its service or its container.

pub(crate) mod address;
mod health;

use std::io::{self, ErrorKind, IsTerminal, Read, Write};
use std::net::Ipv4Addr;
use std::sync::Arc;

use fogfun_advice::health::THIS_BOARD;
use fogfun_process::clock::wall_ms;

use self::address::BoardSelection;
use self::health::HealthReport;
use super::address::describe;
use super::board::calls::ScriptCall;
use super::board::facts::{BoardFacts, ClusterRole};
use super::board::place::SnapshotPathFacts;
use super::board::ssh::{ScriptStdin, Ssh, SshError, StderrTarget, is_named};
use super::console::Console;
use crate::cli::arguments::{ClusterCommand, Command, STANDARD_STREAM, SnapshotCommand, StateCommand};
use crate::cli::commands::why;
use crate::cli::node::data::{OF_SERVICE, uses_data};
use crate::cli::{Exit, Failure, help, print, print_error};

/// Removes `--on BOARD` from the command line, and returns the board and the remaining arguments. Returns
/// `None` if there is no such option.
pub(in crate::cli) fn split<'w>(words: &[&'w str]) -> Option<(&'w str, Vec<&'w str>)> {
    let at = words.iter().take_while(|word| **word != "--").position(|word| *word == "--on")?;
    if help::parse("fogfun", words).is_ok() {
        // The arguments parse with `--on`, so it is another option's value, or the command handles it itself.
        return None;
    }
    Some((words.get(at + 1)?, [&words[..at], &words[at + 2..]].concat()))
}

/// Runs `words` on `board`. `command` is their parsed form.
pub(super) fn run(board: &str, mut command: Command, words: &[&str]) -> Result<Exit, Failure> {
    let asks_node = uses_data(&mut command);
    let target = CommandRouting::from_command(&command)?;
    if !asks_node && !matches!(target, CommandRouting::Files | CommandRouting::Place) {
        return Err(Failure::usage(
            "--on is for commands that query a node, such as status, why, state and dlq",
        ));
    }

    let words = if asks_node { with_data_of_service(words) } else { words.to_vec() };
    let words = match imported_file(&command) {
        Some(file) => with_file_as_input(words, file)?,
        None => words,
    };

    let (session, board) = BoardConnections::open(board)?;
    let Some(report) = HealthReport::from_command(&command) else {
        return route(&session, board, target, &command, &words);
    };
    let address = session.check_address(&board);
    report.with_address(address, || route(&session, board, target, &command, &words))
}

fn route(
    session: &BoardConnections,
    board: BoardFacts,
    target: CommandRouting,
    command: &Command,
    words: &[&str],
) -> Result<Exit, Failure> {
    let run = |board: &BoardFacts| session.run(board, words, input_of(command));
    match target {
        CommandRouting::Named | CommandRouting::Files => run(&board),
        CommandRouting::Place => {
            let missing =
                || format!("{} writes no periodic snapshots: name a directory to list", board.login);
            let place = board.deployed.snapshots.as_deref().ok_or_else(missing)?;
            if place.starts_with('/')
                && let Some(failure) = SnapshotPathFacts::survey(&session.ssh, &board, place)?.failure(&board)
            {
                return Err(failure.into());
            }
            session.run(&board, &with(words, &[place]), ScriptStdin::None)
        }
        CommandRouting::Status => session.status(&board, words),
        CommandRouting::Active => run(&session.active_or(board)?),
        CommandRouting::LatestCalls => session.find_latest_calls(&session.active_or(board)?, words),
        CommandRouting::Journals => session.search_journals(&board, words),
        CommandRouting::OneJournal => {
            session.name_other_journals(&board);
            run(&board)
        }
    }
}

/// Runs a command on exactly this board, even if it is a standby, and writes its standard output to `to`.
pub(in crate::cli) fn output(board: &str, words: &[&str], to: &mut dyn Write) -> Result<(), Failure> {
    let (session, board) = BoardConnections::open(board)?;
    let words = with_data_of_service(words);
    let mut copy = |output: &mut dyn Read| io::copy(output, to).map(drop);
    let ended = session.ssh.call(
        &board.login,
        &at(&board, &words)?,
        ScriptStdin::None,
        StderrTarget::Shown,
        &mut copy,
    )?;
    match exit_of(Some(ended.code)) {
        Exit::Done => Ok(()),
        exit => Err(Failure(exit, format!("`fogfun {}` failed on {}", words[0], board.login))),
    }
}

/// Which boards get a command.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CommandRouting {
    /// The board that the user names.
    Named,
    /// The named board, and then the active one.
    Status,
    /// The named board, for a command that reads only files and needs no node.
    Files,
    /// The named board, with its snapshot directory as an extra argument.
    Place,
    Active,
    /// The active board, and then the others if its journal of function calls has no match.
    LatestCalls,
    /// All boards, since each has its own journal of function calls.
    Journals,
    /// Only the named board: a search of the call journal with `--json` must print a single JSON document.
    OneJournal,
}

impl CommandRouting {
    pub(crate) fn from_command(command: &Command) -> Result<Self, Failure> {
        Ok(match command {
            Command::Why(why) if why.erase => Self::Named,
            Command::Why(arguments) => match (why::query(arguments)?.is_search(), arguments.json) {
                (true, true) => Self::OneJournal,
                (true, false) => Self::Journals,
                (false, true) => Self::Active,
                (false, false) => Self::LatestCalls,
            },
            Command::Status(it) if it.all || it.json || it.healthy || it.ready || it.serves => Self::Named,
            Command::Status(_) => Self::Status,
            Command::Doctor(_) | Command::Passwd(_) => Self::Named,
            Command::Snapshot(snapshot) => match &snapshot.command {
                SnapshotCommand::List(list) if list.place.is_none() => Self::Place,
                SnapshotCommand::List(_) | SnapshotCommand::Inspect(_) => Self::Files,
                SnapshotCommand::Create(_) | SnapshotCommand::Restore(_) => Self::Named,
            },
            Command::Cluster(cluster) => match cluster.command {
                ClusterCommand::Status(_) | ClusterCommand::Recover(_) => Self::Named,
                _ => Self::Active,
            },
            _ => Self::Active,
        })
    }
}

fn imported_file(command: &Command) -> Option<&str> {
    let Command::State(state) = command else { return None };
    let StateCommand::Import(import) = &state.command else { return None };
    Some(&import.file)
}

/// Replaces the argument `file` by `-`. The file is on this machine, so the board reads it from standard
/// input.
fn with_file_as_input<'w>(mut words: Vec<&'w str>, file: &str) -> Result<Vec<&'w str>, Failure> {
    if file != STANDARD_STREAM {
        std::fs::File::open(file).map_err(|error| format!("{file}: {error}"))?;
    }
    if let Some(word) = words.iter_mut().rfind(|word| **word == file) {
        *word = STANDARD_STREAM;
    }
    Ok(words)
}

/// Chooses the remote command's input. Only commands that need standard input get it, so that the others can
/// run inside a shell loop that reads it.
fn input_of(command: &Command) -> ScriptStdin<'_> {
    if let Some(file) = imported_file(command) {
        return if file == STANDARD_STREAM { ScriptStdin::Own } else { ScriptStdin::File(file.as_ref()) };
    }
    match command {
        Command::Passwd(_) => ScriptStdin::Own,
        Command::Snapshot(snapshot) => match &snapshot.command {
            SnapshotCommand::Inspect(inspect) if inspect.file == STANDARD_STREAM => ScriptStdin::Own,
            _ => ScriptStdin::None,
        },
        _ => ScriptStdin::None,
    }
}

/// The connections of one command, and the boards of `deploy.conf`.
pub(crate) struct BoardConnections {
    ssh: Ssh,
    known: Vec<String>,
    shared_address: Option<Ipv4Addr>,
}

impl BoardConnections {
    /// Connects to the board or site that `--on` names, and returns the session and that board's facts.
    pub(crate) fn open(board: &str) -> Result<(Self, BoardFacts), Failure> {
        let BoardSelection { logins, settings, is_known } = address::resolve(board)?;
        let ssh = Ssh::new(None, Console::Output, Arc::default())?;
        let mut answer = probe(&ssh, &logins[0]);
        for login in &logins[1..] {
            if matches!(answer, Err(SshError::NoConnection { .. })) {
                answer = probe(&ssh, login);
            }
        }
        let known = if is_known { settings.boards } else { Vec::new() };
        Ok((
            Self { ssh, known, shared_address: settings.shared_address },
            answer.map_err(SshError::into_failure)?,
        ))
    }

    pub(crate) fn show(
        &self,
        login: &str,
        call: &ScriptCall<'_>,
        input: ScriptStdin<'_>,
    ) -> Result<Exit, Failure> {
        show(&self.ssh, login, call, input)
    }

    fn run(&self, board: &BoardFacts, words: &[&str], input: ScriptStdin<'_>) -> Result<Exit, Failure> {
        self.show(&board.login, &at(board, words)?, input)
    }

    fn status(&self, board: &BoardFacts, words: &[&str]) -> Result<Exit, Failure> {
        let exit = self.run(board, words, ScriptStdin::None)?;
        // Only the active board knows of failing messages, so its status is shown too.
        let Ok(Some(active)) = self.active_beside(board) else { return Ok(exit) };
        let of_active = show_status(&self.ssh, &active)?;
        Ok(if exit == Exit::Done { of_active } else { exit })
    }

    /// Returns the row of `status` that names the holder, if the board or `deploy.conf` has a shared address.
    fn check_address(&self, board: &BoardFacts) -> Result<Option<String>, String> {
        let Some(address) = board.network.shared_address().or(self.shared_address) else { return Ok(None) };
        let answers = || self.others(board).filter_map(|login| probe(&self.ssh, login).ok()).collect();
        let others: Option<Vec<BoardFacts>> = self.others(board).next().is_some().then(answers);
        Ok(Some(format!("Address    {}", describe(address, board, others.as_deref())?)))
    }

    /// Runs `fogfun why` on the active board, and on the others if it finds no call there. After an update or
    /// a failover, the latest calls are in the journal of a board that is now a standby.
    fn find_latest_calls(&self, active: &BoardFacts, words: &[&str]) -> Result<Exit, Failure> {
        let exit = self.run(active, words, ScriptStdin::None)?;
        if exit != Exit::NotFound {
            return Ok(exit);
        }
        // A standby answers `why` only as a search of its call journal, so `--until` is added.
        let now = (wall_ms() / 1000 + 1).to_string();
        Ok(self.ask_others(active, &with(words, &["--until", &now]), exit))
    }

    fn search_journals(&self, named: &BoardFacts, words: &[&str]) -> Result<Exit, Failure> {
        if self.others(named).next().is_some() {
            print(&format!("On {}:", named.login));
        } else {
            self.name_other_journals(named);
        }
        match self.run(named, words, ScriptStdin::None)? {
            Exit::Usage => Ok(Exit::Usage),
            exit => Ok(self.ask_others(named, words, exit)),
        }
    }

    /// Runs the command on the other boards. Returns [`Exit::Done`] if it succeeds on any of them, and else
    /// `exit`, the result of the board that was `asked`.
    fn ask_others(&self, asked: &BoardFacts, words: &[&str], mut exit: Exit) -> Exit {
        for login in self.others(asked) {
            print(&format!("\nOn {login}:"));
            let board = probe(&self.ssh, login).map_err(Failure::from);
            match board.and_then(|board| self.run(&board, words, ScriptStdin::None)) {
                Ok(Exit::Done) => exit = Exit::Done,
                Ok(_) => {}
                Err(Failure(_, why)) => print_error(&format!("Its journal was not searched. {why}")),
            }
        }
        exit
    }

    fn name_other_journals(&self, board: &BoardFacts) {
        let cluster = board.node.status.as_ref().and_then(|status| status.node.cluster.as_ref());
        let members = cluster.iter().flat_map(|cluster| &cluster.boards).map(|member| member.name.as_str());
        let others: Vec<&str> = members.filter(|name| *name != THIS_BOARD).collect();
        if !others.is_empty() {
            print_error(&format!(
                "Each board records function calls in its own journal. More calls may be recorded on {}.",
                others.join(", ")
            ));
        }
    }

    /// Returns the other boards in `deploy.conf`, or nothing if that file does not list `board`.
    fn others(&self, board: &BoardFacts) -> impl Iterator<Item = &String> {
        let is_known = self.known.contains(&board.login);
        self.known.iter().filter(move |login| is_known && **login != board.login)
    }

    fn active_or(&self, board: BoardFacts) -> Result<BoardFacts, SshError> {
        if let Some(active) = self.active_beside(&board)? {
            print_error(&format!("Asking {}, which is active.", active.login));
            return Ok(active);
        }
        if board.node.role == ClusterRole::Stopped {
            let login = &board.login;
            print_error(&format!(
                "No node runs on {login}. If it is in a cluster, its data may be outdated."
            ));
        }
        Ok(board)
    }

    /// Finds the active board of the cluster to which `board` belongs: among the boards in `deploy.conf`, or
    /// else by the host name that `board` reports. Returns `None` if `board` itself is active.
    fn active_beside(&self, board: &BoardFacts) -> Result<Option<BoardFacts>, SshError> {
        if board.node.role == ClusterRole::Active {
            return Ok(None);
        }
        let name = board.node.active.as_deref().unwrap_or_default();
        // A stopped node cannot report its cluster, so any active board counts as a match then.
        let is_it = |other: &BoardFacts| {
            other.node.role == ClusterRole::Active
                && (board.node.cluster.is_none() || other.node.cluster == board.node.cluster)
        };
        if self.known.contains(&board.login) {
            // The board that is named as active is asked first, to avoid a timeout at one that is off.
            let (likely, rest): (Vec<_>, Vec<_>) =
                self.others(board).partition(|login| login.contains(name) || is_named(login, name));
            return Ok(likely
                .iter()
                .chain(&rest)
                .filter_map(|login| probe(&self.ssh, login).ok())
                .find(is_it));
        }
        if name.is_empty()
            || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_:".contains(&byte))
        {
            return Ok(None);
        }
        let user = board.login.rfind('@').map_or("", |at| &board.login[..=at]);
        Ok(Some(probe(&self.ssh, &format!("{user}{name}"))?).filter(is_it))
    }
}

pub(crate) fn probe(ssh: &Ssh, login: &str) -> Result<BoardFacts, SshError> {
    Ok(BoardFacts::parse(login, &ssh.ask(login, &ScriptCall::Probe)?))
}

pub(crate) fn show_status(ssh: &Ssh, board: &BoardFacts) -> Result<Exit, Failure> {
    let heading = format!("\n$ fogfun status --on {}", board.login);
    let words = with_data_of_service(&["status"]);
    let call = at(board, &words)?;
    if ssh.console == Console::Output {
        print(&heading);
        return show(ssh, &board.login, &call, ScriptStdin::None);
    }
    // With several sites, the status is buffered and printed only if it shows a problem.
    let mut bytes = Vec::new();
    let mut keep = |output: &mut dyn Read| output.read_to_end(&mut bytes).map(drop);
    let exit = exit_of(Some(
        ssh.call(&board.login, &call, ScriptStdin::None, StderrTarget::Returned, &mut keep)?.code,
    ));
    if exit != Exit::Done {
        ssh.console.say(&format!("{heading}\n{}", String::from_utf8_lossy(&bytes)));
    }
    Ok(exit)
}

/// Returns the call that runs a command of a board's FogFun.
pub(crate) fn at<'c>(board: &'c BoardFacts, words: &'c [&'c str]) -> Result<ScriptCall<'c>, String> {
    let login = &board.login;
    let runner = board.runner.as_ref().ok_or_else(|| why_no_node(board))?;
    Ok(ScriptCall::Fogfun { runner, login, words })
}

fn why_no_node(board: &BoardFacts) -> String {
    let login = &board.login;
    let mut text = match &board.stack_error {
        Some(error) => format!("{login} has no running container. The Swarm says: {error}"),
        None => format!(
            "{login} has neither FogFun's service nor a running container; `fogfun deploy` sets it up"
        ),
    };
    if let Some(place) = board.deployed.snapshots.as_ref().filter(|place| place.starts_with('/')) {
        text += &format!(
            "\nIf the share for {place} fails or hangs, Docker cannot start the node. Then repair or \
             unmount it, or run `fogfun deploy --unset snapshots`, which says if a share must be unmounted \
             first."
        );
    }
    text
}

/// Runs `call` on the board, passes its output to this process's output, and returns its exit code.
fn show(ssh: &Ssh, login: &str, call: &ScriptCall<'_>, input: ScriptStdin<'_>) -> Result<Exit, Failure> {
    if io::stdin().is_terminal() && io::stdout().is_terminal() {
        return Ok(exit_of(ssh.call_on_terminal(login, call)?));
    }
    let mut pass_on = |output: &mut dyn Read| {
        io::copy(output, &mut io::stdout())?;
        io::stdout().flush()
    };
    match ssh.call(login, call, input, StderrTarget::Shown, &mut pass_on) {
        // A reader such as `head` has closed the pipe.
        Err(SshError::Io(error)) if error.kind() == ErrorKind::BrokenPipe => Ok(Exit::Failed),
        ended => Ok(exit_of(Some(ended?.code))),
    }
}

pub(crate) fn with_data_of_service<'w>(words: &[&'w str]) -> Vec<&'w str> {
    let has_data = words.iter().take_while(|word| **word != "--").any(|word| *word == "--data");
    with(words, if has_data { &[] } else { &["--data", OF_SERVICE] })
}

/// Appends the arguments `more` to a command line, or inserts them before `--` if it has one.
fn with<'w>(words: &[&'w str], more: &[&'w str]) -> Vec<&'w str> {
    let (options, rest) = words.split_at(words.iter().position(|word| *word == "--").unwrap_or(words.len()));
    [options, more, rest].concat()
}

pub(crate) fn exit_of(code: Option<i32>) -> Exit {
    let exits = [Exit::Done, Exit::Usage, Exit::NotFound, Exit::Degraded, Exit::Interrupted];
    exits.into_iter().find(|exit| code == Some(*exit as i32)).unwrap_or(Exit::Failed)
}
