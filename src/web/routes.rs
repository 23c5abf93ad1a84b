//! Routes an HTTP request to a file of the page or to an admin request.

use std::collections::BTreeMap;
use std::str::FromStr;

use fogfun_core::admin::objects::{ExpectedValue, OperatorCall};
use fogfun_core::admin::{
    AdminRequest, AdminValue, CallQuery, ClientQuery, DeadLetterFilter, DeadLetterKind, StateFilter,
};
use fogfun_core::value::TypeName;
use fogfun_core::value::json::{JSON_TYPENAME, is_plain};
use fogfun_core::value::percent::percent_decoded;
use fogfun_core::value::text::without_bom;
use fogfun_http::server::request::ErrorResponse;
use fogfun_http::server::request::form::fields_of;
use fogfun_mqtt::topic::check_topic_name;
use hyper::{Method, StatusCode, Uri};
use serde_json::{Map, Value};

use super::files::{self, PageFile};
use super::retained::RetainedQuery;
use super::sorted_ids::SortedIdsQuery;

/// The default number of entries in a list.
const ENTRIES: u32 = 50;
/// The most entries that a request may ask for.
pub const ENTRIES_MAX: u32 = 500;

pub enum Route {
    File(&'static PageFile),
    Now,
    /// Server-sent events, with the states of one id if one is named: function type and id.
    Watch(Option<(String, String)>),
    Me,
    Boards,
    Sites,
    Topics,
    Programs,
    Retained(RetainedQuery),
    SortedIds(SortedIdsQuery),
    /// State, timers and waiting messages of one id.
    Id {
        function_type: String,
        id: String,
    },
    /// A route that maps to a single admin request.
    Admin(AdminRequest),
    DeadLetters,
    SetState {
        place: StateAddress,
        change: StateChange,
    },
    DeleteState(StateAddress),
    RemoveObject {
        function_type: String,
        id: String,
    },
    Call {
        function_type: String,
        id: String,
        call: OperatorCall,
    },
}

/// One state of one id.
pub struct StateAddress {
    pub function_type: String,
    pub id: String,
    pub name: String,
}

/// A state's new value, as the operator typed it.
pub struct StateChange {
    /// `None` sets a field of a class to `None`.
    pub text: Option<String>,
    pub typename: Option<String>,
    /// The text of the value that the operator saw before editing.
    pub was: ExpectedValue,
}

impl Route {
    /// Parses an HTTP request into the page's file or the API operation that it asks for. A GET never changes
    /// anything, because the access check requires no token for it. `body` may be empty.
    pub fn read(method: &Method, uri: &Uri, body: &[u8]) -> Result<Self, ErrorResponse> {
        let path = uri.path();
        let Some(rest) = path.strip_prefix("/v1/") else {
            let file = files::find(path).ok_or_else(|| not_found(path))?;
            return if *method == Method::GET { Ok(Self::File(file)) } else { Err(wrong_method(method)) };
        };

        let undecodable = || bad(format!("`{path}` is not percent-encoded UTF-8"));
        let query = QueryString::read(uri.query().unwrap_or_default()).ok_or_else(undecodable)?;
        // The end of the path may be given as `?path=`, because some proxies decode `%2F` in a path to a
        // separator, but leave the query intact.
        let rest = query.text("path").map_or_else(|| rest.to_owned(), |more| format!("{rest}/{more}"));
        let parts = rest.split('/').map(percent_decoded).collect::<Option<Vec<String>>>();
        let parts = parts.ok_or_else(undecodable)?;
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();

        Self::from_api(method, path, &parts, &query, body)
    }

    /// Finds the API operation. `parts` are the decoded segments after `/v1/`, and `path` is for an error.
    fn from_api(
        method: &Method,
        path: &str,
        parts: &[&str],
        query: &QueryString,
        body: &[u8],
    ) -> Result<Self, ErrorResponse> {
        let asked = match (method.as_str(), parts) {
            ("GET", ["now"]) => Self::Now,
            ("GET", ["me"]) => Self::Me,
            ("GET", ["boards"]) => Self::Boards,
            ("GET", ["sites"]) => Self::Sites,
            ("GET", ["topics"]) => Self::Topics,
            ("GET", ["programs"]) => Self::Programs,
            ("GET", ["retained"]) => {
                let (after, entries_max) = query.page()?;
                Self::Retained(RetainedQuery {
                    text: query.text("find"),
                    topic: query.text("topic"),
                    after,
                    entries_max,
                })
            }
            ("GET", ["clients"]) => {
                let (after, entries_max) = query.page()?;
                let clients =
                    ClientQuery { id: query.text("id"), text: query.text("find"), after, entries_max };
                Self::Admin(AdminRequest::ClientList { clients })
            }
            ("GET", ["watch"]) => Self::Watch(query.address("state")?),
            ("GET", ["ids"]) => Self::from_ids_query(query)?,
            ("GET", ["timers"]) => {
                let (after, entries_max) = query.page()?;
                let function_type = query.text("type");
                let id = query.text("id");
                Self::Admin(AdminRequest::Timers { function_type, id, after, entries_max })
            }
            ("GET", ["why"]) => {
                Self::Admin(AdminRequest::Why { function_type: None, id: None, query: Some(query.calls()?) })
            }
            ("GET", ["why", namespace, name, id]) => Self::Admin(AdminRequest::Why {
                function_type: Some(format!("{namespace}/{name}")),
                id: Some((*id).to_owned()),
                query: Some(query.calls()?),
            }),
            ("GET", ["state", namespace, name, id]) => {
                Self::Id { function_type: format!("{namespace}/{name}"), id: (*id).to_owned() }
            }
            ("DELETE", ["state", namespace, name, id]) => {
                Self::RemoveObject { function_type: format!("{namespace}/{name}"), id: (*id).to_owned() }
            }
            (_, ["state", namespace, name, id, state]) => {
                let place = StateAddress {
                    function_type: format!("{namespace}/{name}"),
                    id: (*id).to_owned(),
                    name: (*state).to_owned(),
                };
                match method.as_str() {
                    "GET" => Self::Admin(place.get()),
                    "PUT" => Self::SetState { place, change: StateChange::read(body)? },
                    "DELETE" => Self::DeleteState(place),
                    _ => return Err(wrong_method(method)),
                }
            }
            ("POST", ["messages", namespace, name, id]) => Self::Admin(AdminRequest::MessageSend {
                function_type: format!("{namespace}/{name}"),
                id: (*id).to_owned(),
                value: message(body)?,
            }),
            ("POST", ["calls", namespace, name, id]) => Self::Call {
                function_type: format!("{namespace}/{name}"),
                id: (*id).to_owned(),
                call: call(body)?,
            },
            ("DELETE", ["corrections", namespace, name, id]) => Self::Admin(AdminRequest::CorrectionCancel {
                function_type: format!("{namespace}/{name}"),
                id: (*id).to_owned(),
            }),
            ("POST", ["records"]) => Self::Admin(record(body)?),
            ("POST", ["timers", "cancel"]) => Self::Admin(timer_cancellation(body)?),
            ("GET", ["dead-letters"]) => Self::DeadLetters,
            ("GET", ["dead-letters", group]) if query.number::<u32>("newest")? == Some(1) => {
                let (_, entries_max) = query.page()?;
                Self::Admin(AdminRequest::DeadLetterNewest { group: (*group).to_owned(), entries_max })
            }
            ("GET", ["dead-letters", group]) => {
                let letters =
                    DeadLetterFilter { group: Some((*group).to_owned()), ..DeadLetterFilter::default() };
                let (after, entries_max) = query.page()?;
                Self::Admin(AdminRequest::DeadLetterList { letters, after, entries_max })
            }
            ("POST", ["dead-letters", "retry"]) => {
                Self::Admin(AdminRequest::DeadLetterRetry { letters: letters(body)? })
            }
            ("POST", ["dead-letters", "drop"]) => {
                Self::Admin(AdminRequest::DeadLetterDrop { letters: letters(body)? })
            }
            ("GET", _) => return Err(not_found(path)),
            _ => return Err(wrong_method(method)),
        };
        Ok(asked)
    }

    fn from_ids_query(query: &QueryString) -> Result<Self, ErrorResponse> {
        let ids = StateFilter {
            function_type: query.text("type"),
            id: None,
            id_prefix: query.text("prefix"),
            text: query.trimmed("find"),
        };
        let (after, entries_max) = query.page()?;

        Ok(match (query.text("sort"), query.trimmed("shown")) {
            (None, None) => Self::Admin(AdminRequest::IdList { ids, after, entries_max }),
            (sort, shown) => {
                let state = sort.filter(|sort| sort != "id");
                let is_descending = query.number::<u32>("descending")? == Some(1);
                Self::SortedIds(SortedIdsQuery { ids, shown, after, entries_max, state, is_descending })
            }
        })
    }
}

impl StateAddress {
    pub fn get(&self) -> AdminRequest {
        let Self { function_type, id, name } = self;
        AdminRequest::StateGet { function_type: function_type.clone(), id: id.clone(), name: name.clone() }
    }

    pub fn delete(&self) -> AdminRequest {
        let Self { function_type, id, name } = self;
        AdminRequest::StateDelete { function_type: function_type.clone(), id: id.clone(), name: name.clone() }
    }
}

impl StateChange {
    fn read(body: &[u8]) -> Result<Self, ErrorResponse> {
        let body = object(body)?;
        let text = |name: &str| body[name].as_str().map(str::to_owned);
        if !body.get("text").is_some_and(|new| new.is_string() || new.is_null()) {
            return Err(bad("the body needs the new value: {\"text\": \"42\"}".to_owned()));
        }
        let was = match body.get("was") {
            None => ExpectedValue::Any,
            Some(Value::Null) => ExpectedValue::None,
            Some(Value::String(text)) => ExpectedValue::Value(text.clone()),
            Some(_) => return Err(bad("`was` must be a string, or null for `None`".to_owned())),
        };
        Ok(Self { text: text("text"), typename: text("type"), was })
    }
}

/// Reads a test message. Without a type it is JSON, like a record with `format: json`.
fn message(body: &[u8]) -> Result<AdminValue, ErrorResponse> {
    let body = object(body)?;
    let Some(text) = body["text"].as_str() else {
        return Err(bad("the body needs the message: {\"text\": \"42\"}".to_owned()));
    };
    let typename = body["type"].as_str().unwrap_or(JSON_TYPENAME);
    TypeName::parse(typename).map_err(|error| bad(error.to_string()))?;
    if is_plain(typename)
        && let Err(error) = serde_json::from_slice::<Value>(text.as_bytes())
    {
        return Err(bad(format!("the message is not JSON: {error}")));
    }
    AdminValue::read(text, typename).map_err(|error| bad(error.to_string()))
}

fn call(body: &[u8]) -> Result<OperatorCall, ErrorResponse> {
    let mut body = object(body)?;
    let arguments = body.get_mut("arguments").map_or_else(|| Value::Object(Map::new()), Value::take);
    let (Some(name), Ok(arguments)) = (body["method"].as_str(), serde_json::from_value(arguments)) else {
        let example = r#"{"method": "refill", "arguments": {"litres": "5"}}"#;
        return Err(bad(format!("the body needs a method, and each argument as a string: {example}")));
    };
    Ok(OperatorCall { name: name.to_owned(), arguments, may_create: body["may_create"] == true })
}

fn record(body: &[u8]) -> Result<AdminRequest, ErrorResponse> {
    let body = object(body)?;
    let (Some(topic), Some(payload)) = (body["topic"].as_str(), body["payload"].as_str()) else {
        return Err(bad(r#"the body needs a record: {"topic": "home/hall", "payload": "21.5"}"#.to_owned()));
    };
    check_topic_name(topic).map_err(|error| bad(error.to_string()))?;
    let receiver = body["receiver"].as_str().map(str::to_owned);
    Ok(AdminRequest::RecordSend { topic: topic.to_owned(), payload: payload.to_owned(), receiver })
}

fn timer_cancellation(body: &[u8]) -> Result<AdminRequest, ErrorResponse> {
    let body = object(body)?;
    let request = || AdminRequest::timer_cancellation(body["from"].as_str()?, body["key"].as_str()?);
    request().ok_or_else(|| bad("the body needs the `from` and the `key` of a timer".to_owned()))
}

/// The body must name one dead letter, one group of similar ones, or the skipped records of one function
/// type, so that a mistake never selects all.
fn letters(body: &[u8]) -> Result<DeadLetterFilter, ErrorResponse> {
    let body = object(body)?;
    let text = |name: &str| body[name].as_str().map(str::to_owned);
    if let Some(function_type) = text("skipped") {
        let reason = Some(DeadLetterKind::Skipped.to_string());
        return Ok(DeadLetterFilter {
            function_type: Some(function_type),
            reason,
            ..DeadLetterFilter::default()
        });
    }

    let letters =
        DeadLetterFilter { key: text("letter"), group: text("group"), ..DeadLetterFilter::default() };
    if letters.key.is_none() && letters.group.is_none() {
        return Err(
            bad(r#"the body must be {"letter": "…"}, {"group": "…"} or {"skipped": "…"}"#.to_owned()),
        );
    }
    Ok(letters)
}

fn object(body: &[u8]) -> Result<Value, ErrorResponse> {
    serde_json::from_slice(without_bom(body)).map_err(|error| bad(format!("the body is not JSON: {error}")))
}

struct QueryString(BTreeMap<String, String>);

impl QueryString {
    fn read(query: &str) -> Option<Self> {
        Some(Self(fields_of(query).collect::<Option<Vec<_>>>()?.into_iter().collect()))
    }

    /// Returns `None` if the parameter is missing or empty.
    fn text(&self, name: &str) -> Option<String> {
        self.0.get(name).filter(|value| !value.is_empty()).cloned()
    }

    /// Returns a search text without the blanks at its ends, which a phone's keyboard adds.
    fn trimmed(&self, name: &str) -> Option<String> {
        self.0.get(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    }

    /// Returns the parameters `after` and `max`.
    fn page(&self) -> Result<(Option<String>, u32), ErrorResponse> {
        Ok((self.text("after"), self.max()?.unwrap_or(ENTRIES)))
    }

    fn calls(&self) -> Result<CallQuery, ErrorResponse> {
        Ok(CallQuery {
            since_unix_ms: self.number("since")?,
            until_unix_ms: self.number("until")?,
            until_runtime_ms: self.number("until_order")?,
            text: self.text("find"),
            calls_max: self.max()?,
            is_whole: self.number::<u32>("full")? == Some(1),
            has_series: self.number::<u32>("series")? == Some(1),
            last_change_of: self.text("last_change"),
        })
    }

    fn max(&self) -> Result<Option<u32>, ErrorResponse> {
        Ok(self.number::<u32>("max")?.map(|max| max.clamp(1, ENTRIES_MAX)))
    }

    fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, ErrorResponse> {
        let parse = |text: String| text.parse().map_err(|_| bad(format!("`{name}={text}` is not a number")));
        self.text(name).map(parse).transpose()
    }

    /// Parses `<namespace>/<type>/<id>`, in which each part is percent-encoded a second time.
    fn address(&self, name: &str) -> Result<Option<(String, String)>, ErrorResponse> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let parts = text.split('/').map(percent_decoded).collect::<Option<Vec<_>>>().unwrap_or_default();
        match &parts[..] {
            [namespace, name, id] => Ok(Some((format!("{namespace}/{name}"), id.clone()))),
            _ => Err(bad(format!("`{text}` does not have the form `<namespace>/<type>/<id>`"))),
        }
    }
}

fn bad(text: String) -> ErrorResponse {
    ErrorResponse::new(StatusCode::BAD_REQUEST, text)
}

fn not_found(path: &str) -> ErrorResponse {
    ErrorResponse::new(
        StatusCode::NOT_FOUND,
        format!("there is no route `{path}`: docs/reference/page-api.md lists the routes"),
    )
}

fn wrong_method(method: &Method) -> ErrorResponse {
    ErrorResponse::new(StatusCode::METHOD_NOT_ALLOWED, format!("`{method}` is not allowed on this path"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(method: &str, uri: &str, body: &str) -> Result<Route, u16> {
        let method = Method::from_bytes(method.as_bytes()).unwrap();
        Route::read(&method, &uri.parse().unwrap(), body.as_bytes())
            .map_err(|refusal| refusal.status.as_u16())
    }

    #[test]
    fn an_id_is_one_part_whatever_is_in_it() {
        for (part, id) in [("a%2Fb", "a/b"), ("%00", "\0"), ("", ""), ("gr%C3%B6%C3%9Fe%20%3F", "größe ?")]
        {
            match asked("GET", &format!("/v1/state/a/b/{part}"), "") {
                Ok(Route::Id { function_type, id: found }) => {
                    assert_eq!((&function_type[..], &found[..]), ("a/b", id))
                }
                _ => panic!("{part}"),
            }
        }
        assert!(matches!(asked("GET", "/v1/state/a/b/%ff", ""), Err(400)));
        assert!(matches!(asked("GET", "/v1/state/a/b/c/d/e", ""), Err(404)));
    }

    #[test]
    fn the_rest_of_a_path_may_be_in_the_query() {
        for (part, id) in [("c%252Fd", "c/d"), ("Lamp%2520%25232%253F", "Lamp #2?"), ("..", "..")] {
            let route = asked("GET", &format!("/v1/state?path=a%2Fb%2F{part}"), "");
            assert!(matches!(route, Ok(Route::Id { id: found, .. }) if found == id), "{part}");
        }
        let route = asked("DELETE", "/v1/state?path=a/b/c%252Fd/e", "");
        assert!(matches!(route, Ok(Route::DeleteState(place)) if place.id == "c/d" && place.name == "e"));
    }

    #[test]
    fn lists_are_bounded_whatever_is_asked() {
        for (query, expected) in [("", 50), ("?max=7", 7), ("?max=4000000000", 500), ("?max=0", 1)] {
            match asked("GET", &format!("/v1/ids{query}"), "") {
                Ok(Route::Admin(AdminRequest::IdList { entries_max, .. })) => {
                    assert_eq!(entries_max, expected)
                }
                _ => panic!("{query}"),
            }
        }
        assert!(matches!(asked("GET", "/v1/ids?max=-1", ""), Err(400)));
    }

    #[test]
    fn a_test_message_must_be_of_its_type() {
        let post = |body| asked("POST", "/v1/messages/a/b/c%2Fd", body);
        let Ok(Route::Admin(request)) = post(r#"{"text": "[1]"}"#) else { panic!("refused") };
        let value = AdminValue::new(JSON_TYPENAME, b"[1]");
        assert_eq!(
            request,
            AdminRequest::MessageSend { function_type: "a/b".to_owned(), id: "c/d".to_owned(), value }
        );
        for body in [
            "{}",
            r#"{"text": "warm"}"#,
            r#"{"text": "warm", "type": "io.statefun.types/double"}"#,
            r#"{"text": "1", "type": "number"}"#,
        ] {
            assert!(matches!(post(body), Err(400)), "{body}");
        }
        assert!(matches!(asked("GET", "/v1/messages/a/b/c", ""), Err(404)));
    }

    #[test]
    fn only_a_change_without_was_overwrites_any_value() {
        let was = |body| match asked("PUT", "/v1/state/a/b/c/d", body)? {
            Route::SetState { change, .. } => Ok(change.was),
            _ => panic!("{body}"),
        };
        assert_eq!(was(r#"{"text": "1"}"#), Ok(ExpectedValue::Any));
        assert_eq!(was(r#"{"text": "1", "was": null}"#), Ok(ExpectedValue::None));
        assert_eq!(was(r#"{"text": "1", "was": ""}"#), Ok(ExpectedValue::Value(String::new())));
        assert_eq!(was(r#"{"text": "1", "was": 7}"#), Err(400_u16));
    }

    #[test]
    fn a_change_names_what_it_changes() {
        assert!(matches!(asked("POST", "/v1/dead-letters/drop", "{}"), Err(400)));
        assert!(matches!(asked("POST", "/v1/dead-letters/drop", ""), Err(400)));
        assert!(asked("POST", "/v1/dead-letters/drop", "{\"group\": \"0f\"}").is_ok());
        assert!(matches!(asked("DELETE", "/v1/state/a/b/c/d", ""), Ok(Route::DeleteState(_))));
        assert!(
            matches!(asked("GET", "/v1/state/a/b/c/d", ""), Ok(Route::Admin(asked)) if asked.only_reads())
        );
        assert!(matches!(asked("PUT", "/v1/state/a/b/c/d", "{\"was\": \"1\"}"), Err(400)));
        assert!(matches!(asked("POST", "/v1/timers/cancel", r#"{"from": "a/b", "key": "0f"}"#), Err(400)));
        assert!(matches!(asked("POST", "/v1/records", r#"{"topic": "a/#", "payload": ""}"#), Err(400)));
        assert!(matches!(asked("PATCH", "/v1/state/a/b/c/d", ""), Err(405)));
    }
}
