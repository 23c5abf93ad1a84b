//! Handles one HTTP request to the live page.

use std::io::Read;
use std::rc::Rc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use flate2::read::GzDecoder;
use fogfun_advice::sites;
use fogfun_core::admin::objects::Declarations;
use fogfun_core::admin::wording::with_data_in;
use fogfun_core::admin::{
    AdminReply, AdminRequest, CallQuery, DeadLetterFilter, IdEntry, IncompleteReasons, LETTER_BATCH_PAUSE,
    StateEntry, StateFilter, TimerEntry,
};
use fogfun_core::limits::VALUE_BYTES_DEFAULT;
use fogfun_http::server::answer::whole;
use fogfun_http::server::request::ErrorResponse;
use fogfun_web::files::PageFile;
use fogfun_web::retained::{RetainedQuery, RetainedSearch};
use fogfun_web::routes::{ENTRIES_MAX, Route, StateAddress};
use fogfun_web::sorted_ids::{SortedIds, SortedIdsQuery};
use fogfun_web::{access, answers, columns, contents};
use hyper::body::Incoming;
use hyper::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_TYPE, HeaderName, HeaderValue, WWW_AUTHENTICATE,
};
use hyper::{HeaderMap, Request, Response, StatusCode};
use serde_json::{Value, json};
use smol::stream::StreamExt;

use super::auth::{Login, LoginError};
use super::entrance::Entrance;
use super::objects::entries;
use super::watch::EventStream;
use super::{PageState, unexpected};
use crate::http::server::ResponseBody;

/// The longest body in bytes: twice the largest value as JSON.
const BODY_BYTES_MAX: usize = 4 * VALUE_BYTES_DEFAULT;
/// How long a search without a match continues. The response then names the key at which to resume.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);

/// To sort a list of ids, the server reads until it has this many, or for `SORT_TIME_MAX`. The browser gives
/// up after 10 s.
const SORTED_IDS_MAX: usize = 20_000;
const SORT_TIME_MAX: Duration = Duration::from_secs(5);

/// Allows only the page's own scripts, styles and images, and forbids framing it.
const SECURITY: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; \
         frame-ancestors 'none'; base-uri 'none'; form-action 'none'",
    ),
    ("x-content-type-options", "nosniff"),
    ("referrer-policy", "no-referrer"),
    ("cross-origin-resource-policy", "same-origin"),
];

pub(super) async fn answer(shared: &Rc<PageState>, request: Request<Incoming>) -> Response<ResponseBody> {
    admit(&shared.entrance, request, async |login, request| serve(shared, login, request).await).await
}

/// Lets `serve` answer a request that has passed the login and the access check.
pub(super) async fn admit(
    entrance: &Entrance,
    mut request: Request<Incoming>,
    serve: impl AsyncFnOnce(&Login, &mut Request<Incoming>) -> Result<Response<ResponseBody>, ErrorResponse>,
) -> Response<ResponseBody> {
    let Entrance { board, token, data, authenticator, key } = entrance;
    let check_and_serve = async |login, request: &mut Request<Incoming>| {
        // The access check comes first: a refused client's body is neither read nor validated.
        access::check(board, token, request.uri(), request.headers(), !request.method().is_safe())?;
        serve(&login, request).await
    };

    let served = match authenticator.authenticate(request.headers(), key).await {
        Ok(login) => check_and_serve(login, &mut request)
            .await
            .map_err(|refusal| ErrorResponse::new(refusal.status, with_data_in(&refusal.text, data))),
        Err(LoginError::NeedsKey { id }) => serve_without_key(entrance, &id, &request),
        Err(LoginError::Refused(refusal)) => Err(refusal),
    };
    let mut response = served.map_or_else(|refusal| refused(&refusal), secured);
    // The browser would hold the request of the page's script until its user has answered a dialog.
    if request.headers().contains_key("x-requested-with") {
        response.headers_mut().remove(WWW_AUTHENTICATE);
    }
    response
}

fn refused(refusal: &ErrorResponse) -> Response<ResponseBody> {
    let mut response = json_answer(refusal.status, &json!({ "error": refusal.text }));
    if refusal.status == StatusCode::UNAUTHORIZED {
        let asks = HeaderValue::from_static("Basic realm=\"fogfun\", charset=\"UTF-8\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, asks);
    }
    secured(response)
}

pub(super) fn secured(mut response: Response<ResponseBody>) -> Response<ResponseBody> {
    for (name, value) in SECURITY {
        response.headers_mut().insert(HeaderName::from_static(name), HeaderValue::from_static(value));
    }
    response
}

/// Serves only the page's files, which are the same on every node. A browser needs their script to send the
/// key.
fn serve_without_key(
    entrance: &Entrance,
    key_id: &str,
    request: &Request<Incoming>,
) -> Result<Response<ResponseBody>, ErrorResponse> {
    access::check(&entrance.board, &entrance.token, request.uri(), request.headers(), false)?;
    if let Ok(Route::File(file)) = Route::read(request.method(), request.uri(), &[]) {
        return file_answer(file, request.headers());
    }

    let text = "the page's key is required: open the link that `fogfun status` prints in a terminal, or send \
                the content of `page-key` in the data directory as the header `fogfun-key`";
    let mut response = json_answer(StatusCode::UNAUTHORIZED, &json!({ "error": text, "key_id": key_id }));
    response.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("fogfun-key"));
    Ok(response)
}

async fn serve(
    shared: &Rc<PageState>,
    login: &Login,
    request: &mut Request<Incoming>,
) -> Result<Response<ResponseBody>, ErrorResponse> {
    let body = shared.server.read_body(request.body_mut(), BODY_BYTES_MAX).await?.bytes();
    let headers = request.headers();
    let value = match Route::read(request.method(), request.uri(), &body)? {
        Route::File(file) => return file_answer(file, headers),
        Route::Watch(state) => return watch(shared, headers, state),
        Route::Now => shared.now().await?,
        Route::Me => me(login, Some(&shared.entrance.token)),
        Route::Boards => answers::boards(&shared.status().await?, &shared.entrance.board),
        Route::Sites => sites::to_json(&sites::summarise(&shared.status().await?).unwrap_or_default()),
        Route::Id { function_type, id } => shared.id(function_type, id).await?,
        Route::Topics => shared.topics.clone(),
        Route::Programs => answers::programs(&shared.status().await?),
        Route::Retained(query) => shared.retained(query).await?,
        Route::SortedIds(query) => shared.sorted_ids(&query).await?,
        Route::DeadLetters => {
            let mut groups = shared.answered(AdminRequest::DeadLetterGroups).await?;
            let status = shared.status().await?;
            let ordinary = status.dead_letters().filter(|group| !group.is_quiet());
            let dropped: u64 = ordinary.map(|group| group.dropped).sum();
            groups["dropped"] = dropped.into();
            let kept: u64 = status.sum(|worker| worker.dead_letters);
            let listed = groups["groups"].as_array().into_iter().flatten();
            let grouped: u64 = listed.filter_map(|group| group["count"].as_u64()).sum();
            groups["older"] = kept.saturating_sub(grouped).into();
            groups
        }
        Route::Admin(AdminRequest::DeadLetterRetry { letters }) => {
            shared.change_letters(letters, |letters| AdminRequest::DeadLetterRetry { letters }).await?
        }
        Route::Admin(AdminRequest::DeadLetterDrop { letters }) => {
            shared.change_letters(letters, |letters| AdminRequest::DeadLetterDrop { letters }).await?
        }
        Route::Admin(admin_request) => shared.answered(admin_request).await?,
        Route::SetState { place, change } => {
            let (status, value) = shared.set_state(&place, change).await?;
            return Ok(json_answer(status, &value));
        }
        Route::DeleteState(place) => {
            let before = entries(shared.ask(place.get()).await?)?;
            shared.delete_state(place, before.first()).await?;
            json!({ "was": answers::held(&before) })
        }
        Route::RemoveObject { function_type, id } => shared.remove(function_type, id).await?,
        Route::Call { function_type, id, call } => {
            let (status, value) = shared.call(&function_type, &id, call).await?;
            return Ok(json_answer(status, &value));
        }
    };
    Ok(json_answer(StatusCode::OK, &value))
}

/// A standby has no token, because it takes no changes.
pub(super) fn me(login: &Login, token: Option<&str>) -> Value {
    let (user, key_id) = match login {
        Login::User { name } => (Some(name), None),
        Login::Key { id } => (None, Some(id)),
    };
    json!({ "user": user, "key_id": key_id, "may_change": token.is_some(), "token": token })
}

impl PageState {
    /// Answers one admin request. A search continues until it finds a match or times out. An id that equals
    /// the search text is looked up directly, so it is found however many ids there are.
    async fn answered(&self, mut request: AdminRequest) -> Result<Value, ErrorResponse> {
        let mut lacks = IncompleteReasons::default();
        let exact = match &request {
            AdminRequest::IdList { ids, after: None, entries_max } => {
                self.exact_ids(ids, ids.text.as_deref(), *entries_max).await
            }
            _ => Vec::new(),
        };
        let until = Instant::now() + SEARCH_TIME_MAX;
        loop {
            let mut reply = self.ask_for_part(request.clone(), &mut lacks).await?;
            if let AdminReply::Ids { ids, next } = &mut reply {
                if let AdminRequest::IdList { after, .. } = &mut request
                    && ids.is_empty()
                    && next.is_some()
                    && Instant::now() < until
                {
                    *after = next.take();
                    continue;
                }
                ids.retain(|found| exact.iter().all(|exact| exact.key != found.key));
                ids.splice(0..0, exact);
            }
            let needs_fields = matches!(request, AdminRequest::Why { .. } | AdminRequest::IdList { .. });
            let declared = if needs_fields { self.declarations().await } else { Declarations::default() };
            let mut answer = answers::answer(&request, reply, &declared, self.time())?;
            let needs_classes = match &request {
                AdminRequest::Why { query: Some(query), .. } => query.has_series,
                other => matches!(other, AdminRequest::IdList { .. }),
            };
            if needs_classes {
                self.add_types(&mut answer, &declared);
            }
            return Ok(with_lacks(answer, &lacks));
        }
    }

    /// Retries or drops dead letters. The node takes one batch at a time, so records are handled in between.
    async fn change_letters(
        &self,
        letters: DeadLetterFilter,
        request: fn(DeadLetterFilter) -> AdminRequest,
    ) -> Result<Value, ErrorResponse> {
        let request = request(DeadLetterFilter { command: Some(fastrand::u64(..)), ..letters });
        let mut lacks = IncompleteReasons::default();
        let mut total = 0;
        let mut first_refusal = None;
        loop {
            let (count, has_more, refusal) = match self.ask_for_part(request.clone(), &mut lacks).await? {
                AdminReply::LetterBatch { count, has_more, refusal } => (count, has_more, refusal),
                AdminReply::Error { text } => return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text)),
                _ => return Err(unexpected()),
            };
            total += count;
            first_refusal = first_refusal.or(refusal);
            if !has_more {
                break;
            }
            smol::Timer::after(LETTER_BATCH_PAUSE).await;
        }

        match first_refusal {
            Some(text) if total == 0 => Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text)),
            _ => Ok(with_lacks(json!({ "count": total }), &lacks)),
        }
    }

    /// Searches the retained values. The node reads one page at a time, so records are handled in between.
    async fn retained(&self, query: RetainedQuery) -> Result<Value, ErrorResponse> {
        let mut search = RetainedSearch::new(query, self.time().runtime_ms);
        let mut lacks = IncompleteReasons::default();
        let until = Instant::now() + SEARCH_TIME_MAX;
        loop {
            match self.ask_for_part(AdminRequest::RetainedList { after: search.after() }, &mut lacks).await? {
                AdminReply::Retained { records, next } => search.add(&records, next),
                AdminReply::Error { text } => return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text)),
                _ => return Err(unexpected()),
            }
            if search.is_done() || Instant::now() >= until {
                return Ok(with_lacks(search.into_answer(), &lacks));
            }
        }
    }

    /// Returns the first rows of the sorted list of matching ids. Only the ids read within `SORTED_IDS_MAX`
    /// and `SORT_TIME_MAX` are sorted.
    async fn sorted_ids(&self, query: &SortedIdsQuery) -> Result<Value, ErrorResponse> {
        let declared = self.declarations().await;
        let is_listed = |entry: &IdEntry| {
            let shows = |text: &str| columns::shows(entry, &declared, &self.units, text);
            exists(entry, &declared) && query.shown.as_deref().is_none_or(shows)
        };
        let mut sorted = SortedIds::new(query, &declared);
        let exact = self.exact_ids(&query.ids, query.text(), query.entries_max).await;

        let mut matches = 0;
        let mut lacks = IncompleteReasons::default();
        let mut after = query.after.clone();
        let until = Instant::now() + SORT_TIME_MAX;
        let request =
            |after| AdminRequest::IdList { ids: query.ids.clone(), after, entries_max: ENTRIES_MAX };
        loop {
            match self.ask_for_part(request(after), &mut lacks).await? {
                AdminReply::Ids { mut ids, next } => {
                    ids.retain(is_listed);
                    matches += ids.len();
                    sorted.add(ids);
                    after = next;
                }
                other => return answers::answer(&request(None), other, &declared, self.time()),
            }
            if after.is_none() || matches >= SORTED_IDS_MAX || Instant::now() >= until {
                break;
            }
        }

        sorted.add(exact.into_iter().filter(is_listed).collect());
        let ids = sorted.into_entries();
        let matches = matches.max(ids.len());
        let mut answer =
            answers::answer(&request(None), AdminReply::Ids { ids, next: after }, &declared, self.time())?;
        answer["matches"] = matches.into();
        self.add_types(&mut answer, &declared);
        Ok(with_lacks(answer, &lacks))
    }

    /// Looks up the ids that equal the text of a search. The search itself reports any error.
    async fn exact_ids(&self, ids: &StateFilter, text: Option<&str>, entries_max: u32) -> Vec<IdEntry> {
        let Some(text) = text else { return Vec::new() };
        let ids = StateFilter { id: Some(text.to_owned()), id_prefix: None, text: None, ..ids.clone() };
        match self.ask(AdminRequest::IdList { ids, after: None, entries_max }).await {
            Ok(AdminReply::Ids { ids, .. }) => ids,
            _ => Vec::new(),
        }
    }

    fn add_types(&self, answer: &mut Value, declared: &Declarations) {
        let mut types: Vec<&str> = self.function_types.iter().map(String::as_str).collect();
        for function_type in declared.objects.keys().chain(&declared.functions) {
            if !types.contains(&function_type.as_str()) {
                types.push(function_type);
            }
        }
        answer["types"] = types.into();
        answer["classes"] = answers::classes(declared, &self.units);
    }

    /// Returns an id's first timers, and the key after which it may have more. The node scans a limited
    /// number of all timers per request, so this may take several.
    async fn timers(
        &self,
        function_type: &str,
        id: &str,
        lacks: &mut IncompleteReasons,
    ) -> Result<(Vec<TimerEntry>, Option<String>), ErrorResponse> {
        let mut found = Vec::new();
        let mut after = None;
        let mut entries_max = ENTRIES_MAX;
        for _ in 0..TIMER_REQUESTS_MAX {
            let function_type = Some(function_type.to_owned());
            let request = AdminRequest::Timers { function_type, id: Some(id.to_owned()), after, entries_max };
            match self.ask_for_part(request, lacks).await? {
                AdminReply::Timers { timers, next, .. } => {
                    entries_max = entries_max.saturating_sub(u32::try_from(timers.len()).unwrap_or(u32::MAX));
                    found.extend(timers);
                    after = next;
                }
                AdminReply::Error { text } => return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text)),
                _ => return Err(unexpected()),
            }
            if after.is_none() || entries_max == 0 {
                break;
            }
        }
        Ok((found, after))
    }

    /// Returns the entries whose contents the view of an id lists, with their whole values.
    async fn whole_values(&self, entries: &[StateEntry]) -> Vec<StateEntry> {
        let mut whole = Vec::new();
        for entry in entries.iter().filter(|entry| contents::is_listed(entry)) {
            if !entry.value.is_cut {
                whole.push(entry.clone());
                continue;
            }

            let StateEntry { function_type, id, name, .. } = entry.clone();
            if let Ok(AdminReply::State { entries, .. }) =
                self.ask(StateAddress { function_type, id, name }.get()).await
            {
                whole.extend(entries);
            }
        }
        whole
    }

    /// Returns the state, timers and waiting messages of one id.
    pub(super) async fn id(&self, function_type: String, id: String) -> Result<Value, ErrorResponse> {
        let states = StateFilter::new(function_type.clone(), id.clone());
        let list = AdminRequest::StateList { states, after: None, entries_max: ENTRIES_MAX };
        let query = Some(CallQuery { calls_max: Some(0), ..CallQuery::default() });
        let why =
            AdminRequest::Why { function_type: Some(function_type.clone()), id: Some(id.clone()), query };
        // Timers are stored in the key group of their sender, so a damaged group can hide some of this id's
        // timers. `lacks` records that.
        let mut lacks = IncompleteReasons::default();
        let (timers, timers_next) = self.timers(&function_type, &id, &mut lacks).await?;
        match (self.ask(list).await?, self.ask(why).await?) {
            (AdminReply::State { entries, next }, AdminReply::Why(calls)) => {
                let whole = self.whole_values(&entries).await;
                let mut answer =
                    answers::id([&function_type, &id], (&entries, next), &calls, &timers, self.time());
                contents::add(&mut answer, &whole);
                answer["timers_next"] = timers_next.into();
                Ok(with_lacks(answer, &lacks))
            }
            (AdminReply::Error { text }, _) | (_, AdminReply::Error { text }) => {
                Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text))
            }
            _ => Err(unexpected()),
        }
    }
}

/// Whether the page should show this id. The node also lists objects that are only in its memory, such as one
/// that was just removed; those have no states.
fn exists(entry: &IdEntry, declared: &Declarations) -> bool {
    let has_fields = declared.objects.get(&entry.function_type).is_some_and(|class| !class.fields.is_empty());
    !has_fields || !entry.states.is_empty() || entry.trouble.is_some() || entry.ended.is_some()
}

fn with_lacks(mut answer: Value, lacks: &IncompleteReasons) -> Value {
    if let Some(text) = lacks.text().or_else(|| lacks.commit_warning()) {
        answer["lacks"] = text.into();
    }
    answer
}

/// The most admin requests per search for an id's timers. Timers that are due after some 100,000 others are
/// not found, and the page says so.
const TIMER_REQUESTS_MAX: usize = 50;

fn watch(
    shared: &Rc<PageState>,
    headers: &HeaderMap,
    state: Option<(String, String)>,
) -> Result<Response<ResponseBody>, ErrorResponse> {
    let events = smol::stream::unfold(EventStream::new(shared, headers.clone(), state)?, EventStream::next);
    let mut response = Response::new(ResponseBody::Chunks(events.boxed_local()));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

pub(super) fn json_answer(status: StatusCode, value: &Value) -> Response<ResponseBody> {
    let mut response = whole(status, Some("application/json"), value.to_string().into());
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response.map(ResponseBody::Whole)
}

/// Sends the file compressed, as it is embedded, if the client accepts gzip.
pub(super) fn file_answer(
    file: &PageFile,
    headers: &HeaderMap,
) -> Result<Response<ResponseBody>, ErrorResponse> {
    let mut accepted = headers.get_all(ACCEPT_ENCODING).iter().filter_map(|value| value.to_str().ok());
    let takes_gzip = accepted.any(|value| value.contains("gzip"));
    let bytes = if takes_gzip {
        Bytes::from_static(file.gzip)
    } else {
        let mut plain = Vec::new();
        let read = GzDecoder::new(file.gzip).read_to_end(&mut plain);
        read.map_err(|error| ErrorResponse::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
        plain.into()
    };
    let mut response = whole(StatusCode::OK, Some(file.content_type), bytes).map(ResponseBody::Whole);
    let headers = response.headers_mut();
    // After an upgrade, the same file names have different content.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    if takes_gzip {
        headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    Ok(response)
}
