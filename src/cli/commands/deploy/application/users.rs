//! Merges password files, which are unversioned and may be changed from several checkouts.
//!
//! ```text
//! lamp:1:5e…:a1…
//! # deploy: set 03f2c4d1a9b07e65       the digest of a user's line that this list has had
//! # deploy: removed meter
//! ```
//! Each `passwd` uses a new salt, so a line that the list contained before cannot be a new password, and is
//! ignored. That keeps an outdated folder from bringing back an old password or a removed user. Each change
//! adds a comment, so the list with the most comments is the newest.

use std::collections::BTreeMap;

use fogfun_core::value::text::{decode, lines};
use fogfun_disk::files::random;
use fogfun_module::users::{PasswordFile, PasswordStrength};
use xxhash_rust::xxh3::xxh3_64;

use super::difference::{ChangeEffect, ChangeSubject, Difference};
use crate::cli::commands::deploy::board::facts::BoardFacts;

const HISTORY: &str = "# deploy: ";

/// The lists of users, keyed by their paths in the application's folder.
pub(crate) type UserLists = BTreeMap<String, UserList>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct UserList {
    lines: Vec<String>,
}

impl UserList {
    pub(crate) fn parse(bytes: &[u8]) -> Self {
        let text = decode(bytes);
        let lines = lines(&text).map(str::trim_end);
        Self { lines: lines.filter(|line| !line.is_empty()).map(str::to_owned).collect() }
    }

    /// Returns the newest list with this name that a board has.
    pub(crate) fn from_boards(name: &str, boards: &[BoardFacts]) -> Option<Self> {
        let lists = boards.iter().filter_map(|board| Some((Self::from_board(name, board)?, board)));
        let newest =
            lists.max_by_key(|(list, board)| (list.changes(), board.deployed.serial, board.node.role));
        newest.map(|(list, _)| list)
    }

    pub(crate) fn from_board(name: &str, board: &BoardFacts) -> Option<Self> {
        board.deployed.files.get(name).map(|bytes| Self::parse(bytes))
    }

    pub(crate) fn text(&self) -> String {
        self.lines.iter().flat_map(|line| [line, "\n"]).collect()
    }

    pub(crate) fn names(&self) -> Vec<String> {
        self.users().into_keys().map(str::to_owned).collect()
    }

    /// Returns this list with the new users and passwords of a folder. It removes no user.
    pub(crate) fn with(&self, folder: &Self) -> Self {
        let mut merged = self.clone();
        merged.note_passwords();
        for (name, line) in folder.users() {
            if !merged.lines.contains(&note_of(line)) {
                merged.lines.retain(|known| name_in(known) != Some(name));
                merged.lines.push(line.to_owned());
            }
        }
        merged.note_passwords();
        merged
    }

    pub(crate) fn without(&self, name: &str) -> Self {
        Self { lines: self.lines.iter().filter(|line| name_in(line) != Some(name)).cloned().collect() }
    }

    /// Returns this list with a password for `name`. An unchanged password keeps its line, because a new line
    /// would disconnect that user's clients.
    pub(crate) fn with_password(self, name: &str, password: &str) -> Result<Self, String> {
        if PasswordFile::read(self.text().as_bytes()).is_ok_and(|file| file.verified(name, password)) {
            return Ok(self);
        }

        let salt = random().map_err(|error| format!("/dev/urandom: {error}"))?;
        let mut file = PasswordFile::default();
        file.set(name, password, PasswordStrength::Chosen, salt).map_err(|error| error.to_string())?;
        Ok(self.with(&Self::parse(file.to_text().as_bytes())))
    }

    /// Returns the folder's list of users, updated to the list `boards` after `passwd` changed `changed_user`
    /// there. The folder's comments, and its undeployed changes to other users, are kept.
    pub(crate) fn following(mut self, boards: &Self, changed_user: &str) -> Self {
        self.lines.retain(|line| name_in(line) != Some(changed_user));
        let merged = boards.with(&self);
        self.lines.retain(|line| name_in(line).is_none());
        self.lines.extend(merged.users().into_values().map(str::to_owned));
        self
    }

    /// Appends a history comment for each user that `passwd` removed from `before`, and for each new
    /// password.
    pub(crate) fn note_changes(&mut self, before: &Self) {
        let names = self.names();
        let removed = before.names().into_iter().filter(|name| !names.contains(name));
        self.lines.extend(removed.map(|name| format!("{HISTORY}removed {name}")));
        self.note_passwords();
    }

    /// Lists the users that [`with`](Self::with) adds, changes, or keeps although `folder` differs, for
    /// display. `list` is the name of the file.
    pub(crate) fn differences(&self, list: &str, folder: &Self) -> Vec<Difference> {
        let merged = self.with(folder);
        let before = self.users();
        let of_folder = folder.users();
        let effect_on = |name: &str, line: &str| match before.get(name) {
            None => Some(ChangeEffect::Add),
            Some(old) if *old != line => Some(ChangeEffect::Change),
            Some(_) => (of_folder.get(name) != Some(&line)).then_some(ChangeEffect::Keep),
        };
        let mut differences = Vec::new();
        for effect in [ChangeEffect::Add, ChangeEffect::Change, ChangeEffect::Keep] {
            let users =
                merged.users().into_iter().filter(|(name, line)| effect_on(name, line) == Some(effect));
            let names: Vec<String> = users.map(|(name, _)| name.to_owned()).collect();
            if !names.is_empty() {
                differences.push(effect.on(ChangeSubject::Users { list: list.to_owned(), names }));
            }
        }
        differences
    }

    fn note_passwords(&mut self) {
        let notes = self.users().into_values().map(note_of).filter(|note| !self.lines.contains(note));
        let notes: Vec<String> = notes.collect();
        self.lines.extend(notes);
    }

    fn changes(&self) -> usize {
        self.lines.iter().filter(|line| line.starts_with(HISTORY)).count()
    }

    /// Returns each user's line. If two lines have the same name, the later one wins, as in the node.
    fn users(&self) -> BTreeMap<&str, &str> {
        self.lines.iter().filter_map(|line| Some((name_in(line)?, line.as_str()))).collect()
    }
}

fn name_in(line: &str) -> Option<&str> {
    if line.trim_start().starts_with('#') { None } else { line.split(':').next() }
}

fn note_of(line: &str) -> String {
    format!("{HISTORY}set {:016x}", xxh3_64(line.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(text: &str) -> UserList {
        UserList::parse(text.replace(' ', "\n").as_bytes())
    }

    fn users(list: &UserList) -> Vec<&str> {
        list.users().into_values().collect()
    }

    #[test]
    fn a_folder_adds_users_and_passwords_and_removes_none() {
        let boards = list("meter:1 lamp:1");
        let folder = list("lamp:2 door:1");
        assert_eq!(users(&boards.with(&folder)), ["door:1", "lamp:2", "meter:1"]);
        let lines: Vec<String> =
            boards.differences("users", &folder).iter().map(ToString::to_string).collect();
        let kept = "keep    in users: meter (only on the boards)";
        assert_eq!(lines, ["add     in users: door", "change  in users: lamp", kept]);
    }

    #[test]
    fn a_carriage_return_ends_a_comment() {
        assert_eq!(users(&list("#mine\rlamp:1\rdoor:1\r")), ["door:1", "lamp:1"]);
    }

    #[test]
    fn a_folder_follows_the_boards_and_keeps_what_it_has_not_deployed() {
        let mut boards = UserList::default().with(&list("gone:1 lamp:1")).with(&list("lamp:3 meter:1"));
        boards.lines.retain(|line| line != "gone:1");
        let folder = list("#mine gone:1 lamp:2 door:1").following(&boards, "lamp");
        assert_eq!(folder, list("#mine door:1 lamp:3 meter:1"));
    }

    #[test]
    fn an_outdated_folder_brings_back_no_password_and_no_user() {
        let outdated = list("meter:1 lamp:1");
        let before = UserList::default().with(&outdated).with(&list("lamp:2"));
        let mut boards = before.clone();
        boards.lines.retain(|line| line != "meter:1");
        boards.note_changes(&before);
        assert!(boards.changes() > before.changes());
        assert_eq!(users(&boards), ["lamp:2"]);
        assert_eq!(boards.with(&outdated), boards);
    }
}
