//! An access list in Mosquitto's form: which client may read and write which topics.
//!
//! ```text
//! topic read public/#           before any `user`: for clients without a login
//! user lamp
//! topic write stat/lamp/#       `read`, `write`, `readwrite` (the default) or `deny`
//! pattern read cmnd/%u/#        for all clients; `%u` is the user and `%c` the client id
//! ```
//! As at Mosquitto, a user's own rules come first and the patterns second. Within each of the two, `deny`
//! wins. What no rule allows is forbidden.

use std::collections::BTreeMap;

use fogfun_core::value::text::{NotUtf8, decode, is_garbled, lines};

use super::config::ListenerConfig;
use super::filter_tree::{is_filter, matches, matches_by};

#[derive(Debug, Default, PartialEq)]
pub struct AccessList {
    anonymous: Vec<AccessRule>,
    users: BTreeMap<String, Vec<AccessRule>>,
    patterns: Vec<AccessRule>,
}

#[derive(Debug, PartialEq)]
struct AccessRule {
    right: AccessRight,
    filter: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AccessRight {
    Only(TopicAction),
    Both,
    Deny,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TopicAction {
    Read,
    Write,
}

/// What the access list knows of a client.
#[derive(Clone, Copy)]
pub(super) struct ClientIdentity<'a> {
    pub(super) client_id: &'a str,
    /// The user whose password was checked.
    pub(super) user: Option<&'a str>,
}

/// Why a file is not a valid access list.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum AccessError {
    #[error(transparent)]
    Encoding(#[from] NotUtf8),
    #[error("line {line} must begin with `user`, `topic` or `pattern`, or with `#` for a comment")]
    Keyword { line: usize },
    #[error("line {line} must name a user or a topic after its first word")]
    Incomplete { line: usize },
    #[error("line {line} must have `read`, `write`, `readwrite` or `deny` before a topic with a space")]
    Right { line: usize },
    #[error("line {line} has an invalid topic: `+` and `#` must each be a whole level, and `#` the last")]
    Filter { line: usize },
}

impl AccessList {
    pub fn read(bytes: &[u8]) -> Result<Self, AccessError> {
        let text = decode(bytes);
        let mut list = Self::default();
        let mut user = None;
        for (text, line) in lines(&text).map(str::trim).zip(1..) {
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            if is_garbled(text) {
                return Err(NotUtf8 { line }.into());
            }

            match (first_word(text), user) {
                (("user" | "topic" | "pattern", ""), _) => return Err(AccessError::Incomplete { line }),
                (("user", name), _) => user = Some(name),
                (("pattern", rest), _) => list.patterns.push(AccessRule::read(rest, line)?),
                (("topic", rest), None) => list.anonymous.push(AccessRule::read(rest, line)?),
                (("topic", rest), Some(name)) => {
                    list.users.entry(name.to_owned()).or_default().push(AccessRule::read(rest, line)?);
                }
                _ => return Err(AccessError::Keyword { line }),
            }
        }
        Ok(list)
    }

    /// Whether the list has rules for users although there is no `usersFile`, so that those rules can never
    /// apply.
    pub fn lacks_users_file(&self, config: &ListenerConfig) -> bool {
        self.names_users() && config.users_file.is_none()
    }

    /// Whether any rule depends on a client's user.
    fn names_users(&self) -> bool {
        !self.users.is_empty() || self.patterns.iter().any(|rule| rule.filter.contains(USER))
    }

    pub(super) fn allows(&self, client: ClientIdentity<'_>, action: TopicAction, topic: &str) -> bool {
        let own = match client.user {
            None => self.anonymous.as_slice(),
            Some(user) => self.users.get(user).map(Vec::as_slice).unwrap_or_default(),
        };
        if let Some(is_allowed) = decide(own, action, &|filter| matches(filter, topic)) {
            return is_allowed;
        }
        // A user name or client id is compared with one level of the topic, which has no `/`, `+` or `#`. So
        // no name can widen a pattern to other clients' topics (CVE-2017-7650).
        let is_level = |pattern: &str, level: &str| client.expands_to(pattern, level);
        decide(&self.patterns, action, &|filter| matches_by(filter, topic, is_level)).unwrap_or(false)
    }
}

/// Returns whether the rules allow the action on a topic, or `None` if none of them applies. `deny` wins.
fn decide(rules: &[AccessRule], action: TopicAction, matches: &dyn Fn(&str) -> bool) -> Option<bool> {
    let mut decision = None;
    for rule in rules.iter().filter(|rule| matches(&rule.filter)) {
        match rule.right {
            AccessRight::Deny => return Some(false),
            AccessRight::Only(other) if other != action => {}
            AccessRight::Only(_) | AccessRight::Both => decision = Some(true),
        }
    }
    decision
}

impl AccessRule {
    fn read(text: &str, line: usize) -> Result<Self, AccessError> {
        let (right, filter) = match first_word(text) {
            (filter, "") => (AccessRight::Both, filter),
            ("read", filter) => (AccessRight::Only(TopicAction::Read), filter),
            ("write", filter) => (AccessRight::Only(TopicAction::Write), filter),
            ("readwrite", filter) => (AccessRight::Both, filter),
            ("deny", filter) => (AccessRight::Deny, filter),
            _ => return Err(AccessError::Right { line }),
        };
        if !is_filter(filter) {
            return Err(AccessError::Filter { line });
        }
        Ok(Self { right, filter: filter.to_owned() })
    }
}

impl ClientIdentity<'_> {
    /// Whether one level of a pattern equals `level` once `%u` and `%c` are replaced by the user and the
    /// client id.
    fn expands_to(self, mut pattern: &str, level: &str) -> bool {
        let mut level = Some(level);
        while let Some(first) = pattern.chars().next() {
            let (wanted, length) = if pattern.starts_with(USER) {
                (self.user, USER.len())
            } else if pattern.starts_with(CLIENT_ID) {
                (Some(self.client_id), CLIENT_ID.len())
            } else {
                (Some(&pattern[..first.len_utf8()]), first.len_utf8())
            };
            level = level.zip(wanted).and_then(|(level, wanted)| level.strip_prefix(wanted));
            pattern = &pattern[length..];
        }
        level == Some("")
    }
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once([' ', '\t']).map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

const USER: &str = "%u";
const CLIENT_ID: &str = "%c";

#[cfg(test)]
mod tests {
    use super::*;

    const LIST: &str = "
# For guests.
topic read public/#

user lamp
topic write stat/lamp/#
topic  read   living room/light
user admin
topic #
topic deny secret/+
pattern read cmnd/%u/#
pattern write log/%c-of-%u
pattern deny cmnd/%u/reset
";

    fn allows(user: Option<&str>, client_id: &str, action: TopicAction, topic: &str) -> bool {
        AccessList::read(LIST.as_bytes()).unwrap().allows(ClientIdentity { client_id, user }, action, topic)
    }

    #[test]
    fn a_client_has_the_rights_of_its_user_and_of_the_patterns() {
        use TopicAction::{Read, Write};
        for (user, action, topic, expected) in [
            (None, Read, "public/weather", true),
            (None, Write, "public/weather", false),
            (None, Read, "cmnd//on", false),
            (Some("lamp"), Read, "public/weather", false),
            (Some("lamp"), Write, "stat/lamp/power", true),
            (Some("lamp"), Read, "stat/lamp/power", false),
            (Some("lamp"), Read, "living room/light", true),
            (Some("lamp"), Read, "cmnd/lamp/power", true),
            (Some("lamp"), Read, "cmnd/lamps/power", false),
            (Some("lamp"), Read, "cmnd/lamp/reset", false),
            (Some("lamp"), Write, "log/one-of-lamp", true),
            (Some("unlisted"), Read, "cmnd/unlisted", true),
            (Some("admin"), Write, "any/topic", true),
            (Some("admin"), Read, "secret/key", false),
            (Some("admin"), Read, "cmnd/admin/reset", true),
            (Some("admin"), Read, "$fogfun/node/status", false),
        ] {
            assert_eq!(allows(user, "one", action, topic), expected, "{user:?} {action:?} {topic}");
        }
    }

    #[test]
    fn a_name_with_a_wildcard_or_a_slash_matches_no_level() {
        assert!(!allows(Some("#"), "one", TopicAction::Read, "cmnd/lamp/power"));
        assert!(!allows(Some("+"), "one", TopicAction::Read, "cmnd/lamp/power"));
        assert!(!allows(Some("lamp/power"), "one", TopicAction::Read, "cmnd/lamp/power"));
        assert!(!allows(Some("lamp"), "#", TopicAction::Write, "log/one-of-lamp"));
        assert!(allows(Some("lamp"), "home/lamp", TopicAction::Read, "cmnd/lamp/power"), "it has no `%c`");
    }

    #[test]
    fn a_list_is_read_as_editors_save_it() {
        let saved = format!("\u{feff}{}", LIST.replace('\n', " \r\n"));
        let wide: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(AccessList::read(saved.as_bytes()), AccessList::read(LIST.as_bytes()));
        assert_eq!(AccessList::read(&wide), AccessList::read(LIST.as_bytes()));
        let with_latin_1 = [b"# K\xfcche", LIST.as_bytes()].concat();
        assert_eq!(AccessList::read(&with_latin_1), AccessList::read(LIST.as_bytes()));
        let joined = format!("\u{feff}# The house\n\u{feff}{}", LIST.trim_start());
        assert_eq!(AccessList::read(joined.as_bytes()), AccessList::read(LIST.as_bytes()));
    }

    #[test]
    fn a_carriage_return_ends_a_comment() {
        let saved = format!("# The house\n{LIST}").replace('\n', "\r");
        assert_eq!(AccessList::read(saved.as_bytes()), AccessList::read(LIST.as_bytes()));
        assert_eq!(AccessList::read(b"# a\r\n# b\rusers a"), Err(AccessError::Keyword { line: 3 }));
    }

    #[test]
    fn a_rule_in_another_encoding_is_refused_instead_of_matching_nothing() {
        let list = b"# \xa3azienka\ntopic read #\ntopic deny \xb3azienka/#\n";
        assert_eq!(AccessList::read(list), Err(NotUtf8 { line: 3 }.into()));
    }

    #[test]
    fn an_error_names_its_line() {
        let error = |text: &str| AccessList::read(text.as_bytes()).unwrap_err();
        assert_eq!(error("\nusers a"), AccessError::Keyword { line: 2 });
        assert_eq!(error("topic"), AccessError::Incomplete { line: 1 });
        assert_eq!(error("topic raed a"), AccessError::Right { line: 1 });
        assert_eq!(error("pattern a/#/b"), AccessError::Filter { line: 1 });
    }

    #[test]
    fn the_list_of_the_swarm_stack_is_read() {
        let list = AccessList::read(include_bytes!("../../../cross/stack/access.acl")).unwrap();
        let home = ClientIdentity { client_id: "phone", user: Some("home") };
        assert!(list.allows(home, TopicAction::Read, "$fogfun/board/status"));
        assert!(!list.allows(home, TopicAction::Write, "greetings/ada"));
    }
}
