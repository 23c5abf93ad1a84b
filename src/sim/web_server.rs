//! The server of all HTTP egresses: it honours the `Idempotency-Key`, and stores points as InfluxDB does.
//!
//! [`simulation`](super::simulation) adds its faults. It shares no code with the egress, apart from the type
//! of a request.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use fogfun_http::egress::OutgoingRequest;

#[derive(Default)]
pub(crate) struct WebServer {
    /// The server answers 400 to a body or a line with this text.
    pub(crate) refuses: Option<&'static str>,
    /// The server answers 500 to each request for this URL.
    pub(crate) fails_for: Option<String>,
    /// What a test has scripted for the URLs that begin with each text.
    pub(crate) services: Vec<(String, Service)>,
    /// The scripted answer for each key, which a repeat gets again.
    answers: BTreeMap<String, (u16, String)>,
    /// For each URL, the bodies or the lines that were new, in the order of their arrival.
    taken: BTreeMap<String, Vec<Vec<u8>>>,
    keys: BTreeSet<String>,
    lines: BTreeSet<(String, Vec<u8>)>,
}

/// Returns the status and the body for the URL and the body of a request.
pub(crate) type Service = Rc<dyn Fn(&str, &str) -> (u16, String)>;

/// A planted mistake of an HTTP egress.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EgressMistake {
    /// A record has another key after each start.
    RenewsKey,
    /// A request without an answer counts as delivered.
    TrustsSilence,
    /// The points of a series get the same time within a second.
    SharesTimes,
}

impl WebServer {
    /// Handles a request, and returns the status and the body of the answer.
    pub(super) fn handle(&mut self, url: &str, request: &OutgoingRequest) -> (u16, &'static str) {
        if self.fails_for.as_deref() == Some(url) {
            return (500, "broken");
        }
        let is_bad =
            |body: &[u8]| self.refuses.is_some_and(|text| String::from_utf8_lossy(body).contains(text));
        let taken = self.taken.entry(url.to_owned()).or_default();
        match &request.key {
            Some(key) if !is_bad(&request.body) && self.keys.insert(key.clone()) => {
                taken.push(request.body.to_vec());
            }
            Some(_) => {}
            // A batch with a bad line is written in part.
            None => {
                let lines =
                    request.body.split(|byte| *byte == b'\n').filter(|it| !it.is_empty() && !is_bad(it));
                let is_new = |line: &Vec<u8>| self.lines.insert((url.to_owned(), line.clone()));
                taken.extend(lines.map(<[u8]>::to_vec).filter(is_new));
            }
        }
        if is_bad(&request.body) { (400, "bad value") } else { (204, "") }
    }

    /// Returns the scripted answer to a request, if its URL has a service.
    pub(super) fn scripted(&mut self, url: &str, request: &OutgoingRequest) -> Option<(u16, String)> {
        let (_, service) = self.services.iter().find(|(beginning, _)| url.starts_with(beginning))?;
        let ask = || service(url, &String::from_utf8_lossy(&request.body));
        Some(match &request.key {
            Some(key) => self.answers.entry(key.clone()).or_insert_with(ask).clone(),
            None => ask(),
        })
    }

    pub(crate) fn taken(&self, url: &str) -> &[Vec<u8>] {
        self.taken.get(url).map_or(&[], Vec::as_slice)
    }
}
