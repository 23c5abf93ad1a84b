//! A client for an S3-compatible bucket: the few requests that snapshots need, with AWS signature version 4.

use std::cell::RefCell;
use std::io::{self, Read};
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use fogfun_core::backoff::Backoff;
use fogfun_core::limits::Limit;
use fogfun_core::remote::url::{Url, UrlError};
use fogfun_core::value::credentials::{Secret, TlsFiles};
use fogfun_core::value::percent::percent_encoded;
use fogfun_http::FullBody;
use fogfun_process::clock::{utc, wall_ms};
use hyper::header::{ETAG, RANGE};
use hyper::{Method, Request, Response, StatusCode};
use md5::{Digest, Md5};
use ring::{digest, hmac};

use crate::http::client::{RequestError, ask_once};

pub struct Bucket {
    site: RefCell<S3Endpoint>,
    name: String,
    /// The prefix of all object names: empty, or ending with a slash.
    prefix: String,
    key_id: String,
    secret: Secret,
    token: Option<String>,
    tls: TlsFiles,
}

/// The S3 endpoint for requests, and the region in their signatures. Both change if the store answers that
/// the bucket is in another region.
#[derive(Clone)]
struct S3Endpoint {
    endpoint: Url,
    region: String,
}

impl S3Endpoint {
    /// The AWS endpoint of a region. Other stores have one endpoint for all regions.
    fn aws_url(region: &str) -> String {
        format!("https://s3.{region}.amazonaws.com")
    }

    /// Returns the endpoint and region to use instead, if the answer says that the bucket is in another
    /// region.
    fn corrected(&self, answer: &Response<Bytes>) -> Option<Self> {
        let region = region_in(answer).filter(|region| *region != self.region)?;
        let is_aws = self.endpoint.host_header().ends_with(".amazonaws.com");
        let endpoint = if is_aws { Url::parse(&Self::aws_url(&region)).ok()? } else { self.endpoint.clone() };
        Some(Self { endpoint, region })
    }
}

impl Bucket {
    /// `place` is `BUCKET` or `BUCKET/PREFIX`. Credentials and endpoint come from the usual `AWS_` variables.
    pub fn new(place: &str, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self, BucketError> {
        let needed = |name: &str| {
            variable(name)
                .ok_or_else(|| BucketError::Unset { place: place.to_owned(), name: name.to_owned() })
        };
        let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        let region = region.unwrap_or_else(|| "us-east-1".to_owned());
        let endpoint = variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
        let endpoint = endpoint.unwrap_or_else(|| S3Endpoint::aws_url(&region));
        let endpoint = Url::parse(&endpoint).map_err(|source| BucketError::Endpoint { endpoint, source })?;
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        let prefix = prefix.trim_matches('/');
        Ok(Self {
            site: RefCell::new(S3Endpoint { endpoint, region }),
            name: name.to_owned(),
            prefix: if prefix.is_empty() { String::new() } else { format!("{prefix}/") },
            key_id: needed("AWS_ACCESS_KEY_ID")?,
            secret: Secret(needed("AWS_SECRET_ACCESS_KEY")?),
            token: variable("AWS_SESSION_TOKEN"),
            tls: TlsFiles { ca: variable("AWS_CA_BUNDLE").map(Into::into), ..TlsFiles::default() },
        })
    }

    /// Lists the names and sizes of the objects directly under the prefix, ordered by name.
    pub fn list(&self) -> Result<Vec<(String, u64)>, BucketError> {
        let mut found = Vec::new();
        let mut from = String::new();
        loop {
            let prefix = percent_encoded(&self.prefix);
            let query = format!("{from}delimiter=%2F&list-type=2&prefix={prefix}");
            let answer = self.ask(&Method::GET, "", &query, None, Bytes::new())?;
            let answer = String::from_utf8_lossy(answer.body());
            for object in answer.split("<Contents>").skip(1) {
                let name = element(object, "Key").rsplit('/').next().unwrap_or_default();
                found.push((name.to_owned(), element(object, "Size").parse().unwrap_or_default()));
            }
            match element(&answer, "NextContinuationToken") {
                "" => return Ok(found),
                token => from = format!("continuation-token={}&", percent_encoded(token)),
            }
        }
    }

    /// The `s3://` URL of an object, for messages.
    pub fn show(&self, name: &str) -> String {
        format!("s3://{}/{}{name}", self.name, self.prefix)
    }

    pub fn open<'b>(&'b self, name: &'b str) -> ObjectReader<'b> {
        ObjectReader { bucket: self, name, at: 0, bytes: Bytes::new(), next: FIRST_BYTES }
    }

    pub fn remove(&self, name: &str) -> Result<(), BucketError> {
        self.ask(&Method::DELETE, name, "", None, Bytes::new()).map(drop)
    }

    /// Starts an upload. The object becomes visible only when it is complete.
    pub fn upload<'b>(&'b self, name: &'b str) -> Upload<'b> {
        Upload { bucket: self, name, id: String::new(), tags: Vec::new(), bytes: Vec::new() }
    }

    /// Sends a request, and retries if the store does not answer, is overloaded, or names another region.
    /// `query` must be sorted and encoded. An empty `name` addresses the bucket itself.
    fn ask(
        &self,
        method: &Method,
        name: &str,
        query: &str,
        range: Option<&str>,
        body: Bytes,
    ) -> Result<Response<Bytes>, BucketError> {
        let mut tries = 1;
        loop {
            let request = self.request(method, name, query, range, body.clone(), &utc(wall_ms()))?;
            let site = self.site.borrow().clone();
            let answer = ask_once(&site.endpoint, &self.tls, request, ANSWER_BYTES_MAX, ANSWER_TIME_MAX);

            let (error, is_worth_a_retry) = match answer {
                Ok(answer) if answer.status().is_success() => return Ok(answer),
                // The requested range starts after the end of the object, so return an empty body.
                Ok(answer) if answer.status() == StatusCode::RANGE_NOT_SATISFIABLE => {
                    return Ok(Response::default());
                }
                Ok(answer) => {
                    if tries < TRIES_MAX
                        && let Some(other) = site.corrected(&answer)
                    {
                        tries += 1;
                        self.site.replace(other);
                        continue;
                    }
                    let is_worth_a_retry = is_overloaded(answer.status());
                    (BucketError::Refused(Box::new(answer)), is_worth_a_retry)
                }
                Err(error) => (BucketError::Unanswered(error), true),
            };

            if !is_worth_a_retry || tries >= TRIES_MAX {
                return Err(error);
            }
            std::thread::sleep(RETRY.get().nth(tries).into());
            tries += 1;
        }
    }

    fn request(
        &self,
        method: &Method,
        name: &str,
        query: &str,
        range: Option<&str>,
        body: Bytes,
        now: &str,
    ) -> Result<Request<FullBody>, BucketError> {
        let key = if name.is_empty() { String::new() } else { format!("/{}{name}", self.prefix) };
        let levels: Vec<String> = key.split('/').map(percent_encoded).collect();
        let S3Endpoint { endpoint, region } = &*self.site.borrow();
        let path = format!("{}/{}{}", endpoint.path.trim_end_matches('/'), self.name, levels.join("/"));

        let host = endpoint.host_header();
        let hash = hex::encode(digest::digest(&digest::SHA256, &body).as_ref());
        // Buckets with Object Lock require a checksum, and MD5 is the one that all stores support.
        let checksum = BASE64_STANDARD.encode(Md5::digest(&body));
        let mut headers = Vec::new();
        headers.extend((method == Method::PUT).then_some(("content-md5", &checksum[..])));
        headers.extend([("host", &host[..]), ("x-amz-content-sha256", &hash), ("x-amz-date", now)]);
        headers.extend(self.token.as_deref().map(|token| ("x-amz-security-token", token)));

        // Sign the request with AWS Signature Version 4.
        let signed: Vec<&str> = headers.iter().map(|(name, _)| *name).collect();
        let signed = signed.join(";");
        let day = now.get(..8).unwrap_or_default();
        let lines: String = headers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        let canonical = format!("{method}\n{path}\n{query}\n{lines}\n{signed}\n{hash}");
        let scope = format!("{day}/{region}/s3/aws4_request");
        let canonical = hex::encode(digest::digest(&digest::SHA256, canonical.as_bytes()).as_ref());

        let mut key = format!("AWS4{}", self.secret.0).into_bytes();
        let to_sign = format!("AWS4-HMAC-SHA256\n{now}\n{scope}\n{canonical}");
        for part in scope.split('/').chain([&to_sign[..]]) {
            key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes()).as_ref().to_vec();
        }
        let signature = hex::encode(&key);

        let who = format!("{}/{scope}", self.key_id);
        let authorization =
            format!("AWS4-HMAC-SHA256 Credential={who}, SignedHeaders={signed}, Signature={signature}");
        headers.push(("authorization", &authorization));
        headers.extend(range.map(|range| (RANGE.as_str(), range)));

        let uri = if query.is_empty() { path } else { format!("{path}?{query}") };
        let request = Request::builder().method(method).uri(uri);
        let request = headers.into_iter().fold(request, |request, (name, value)| request.header(name, value));
        request.body(FullBody(Some(body))).map_err(BucketError::InvalidRequest)
    }
}

/// An object that is being read, a range at a time.
pub struct ObjectReader<'b> {
    bucket: &'b Bucket,
    name: &'b str,
    at: u64,
    bytes: Bytes,
    next: u64,
}

impl Read for ObjectReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes.is_empty() {
            let range = format!("bytes={}-{}", self.at, self.at + self.next - 1);
            let answer = self.bucket.ask(&Method::GET, self.name, "", Some(&range), Bytes::new());
            self.bytes = answer.map_err(io::Error::other)?.into_body();
            self.at += self.bytes.len() as u64;
            self.next = PIECE_BYTES as u64;
        }
        let count = self.bytes.len().min(buffer.len());
        let taken = self.bytes.split_to(count);
        let into = buffer.split_at_mut(count).0;
        into.copy_from_slice(&taken);
        Ok(count)
    }
}

/// An object that is being written: with one PUT if it is small, otherwise as a multipart upload.
pub struct Upload<'b> {
    bucket: &'b Bucket,
    name: &'b str,
    /// The id of the multipart upload; empty until the first piece is sent.
    id: String,
    /// The ETags of the uploaded pieces.
    tags: Vec<String>,
    bytes: Vec<u8>,
}

impl Upload<'_> {
    /// Appends bytes. All pieces but the last have the same size, as Cloudflare R2 requires.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), BucketError> {
        self.bytes.extend_from_slice(bytes);
        while self.bytes.len() >= PIECE_BYTES {
            let rest = self.bytes.split_off(PIECE_BYTES);
            let piece = std::mem::replace(&mut self.bytes, rest);
            self.send(piece)?;
        }
        Ok(())
    }

    fn send(&mut self, piece: Vec<u8>) -> Result<(), BucketError> {
        if self.id.is_empty() {
            let answer = self.bucket.ask(&Method::POST, self.name, "uploads=", None, Bytes::new())?;
            self.id = element(&String::from_utf8_lossy(answer.body()), "UploadId").to_owned();
        }
        let query = format!("partNumber={}&{}", self.tags.len() + 1, self.query());
        let answer = self.bucket.ask(&Method::PUT, self.name, &query, None, piece.into())?;
        let tag = answer.headers().get(ETAG).and_then(|tag| tag.to_str().ok()).unwrap_or_default();
        self.tags.push(tag.to_owned());
        Ok(())
    }

    fn query(&self) -> String {
        format!("uploadId={}", percent_encoded(&self.id))
    }

    pub fn finish(mut self) -> Result<(), BucketError> {
        let last = std::mem::take(&mut self.bytes);
        if self.id.is_empty() {
            return self.bucket.ask(&Method::PUT, self.name, "", None, last.into()).map(drop);
        }
        if !last.is_empty() {
            self.send(last)?;
        }
        let part = |(at, tag): (usize, &String)| {
            format!("<Part><PartNumber>{}</PartNumber><ETag>{tag}</ETag></Part>", at + 1)
        };
        let parts: String = self.tags.iter().enumerate().map(part).collect();
        let body = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
        let answer = self.bucket.ask(&Method::POST, self.name, &self.query(), None, body.into())?;
        // S3 may send status 200 before it has finished, and report a failure in the body.
        let answer = String::from_utf8_lossy(answer.body());
        if answer.contains("<Error>") {
            return Err(BucketError::NotCompleted { message: element(&answer, "Message").to_owned() });
        }
        self.id.clear();
        Ok(())
    }
}

impl Drop for Upload<'_> {
    fn drop(&mut self) {
        if !self.id.is_empty() {
            // Otherwise the store keeps the pieces of an unfinished upload, and charges for them.
            let _best_effort = self.bucket.ask(&Method::DELETE, self.name, &self.query(), None, Bytes::new());
        }
    }
}

/// Describes why the store refused a request, with a remedy if one is known.
fn refusal(answer: &Response<Bytes>) -> String {
    let text = String::from_utf8_lossy(answer.body());
    let message = format!("{}: {}", answer.status(), element(&text, "Message"));
    match (region_in(answer), element(&text, "Endpoint")) {
        (None, "") => message,
        (None, endpoint) => format!("{message} Set AWS_ENDPOINT_URL to https://{endpoint}"),
        (Some(region), "") => format!("{message} Set AWS_REGION to {region}"),
        (Some(region), endpoint) => {
            format!("{message} Set AWS_REGION to {region}, and AWS_ENDPOINT_URL to https://{endpoint}")
        }
    }
}

/// The region in which a bucket is, if the store says that the request was for another one.
fn region_in(answer: &Response<Bytes>) -> Option<String> {
    let status = answer.status();
    if !status.is_redirection() && status != StatusCode::BAD_REQUEST {
        return None;
    }
    let text = String::from_utf8_lossy(answer.body());
    let header = answer.headers().get("x-amz-bucket-region").and_then(|region| region.to_str().ok());
    // Take the region from the endpoint's host name, such as `attic.s3.eu-central-1.amazonaws.com`, or the
    // legacy form `s3-eu-west-1.amazonaws.com`.
    let host = element(&text, "Endpoint").strip_suffix(".amazonaws.com").unwrap_or_default();
    let of_host = host.rsplit_once("s3").map_or("", |(_, region)| region.trim_start_matches(['.', '-']));
    let named = [header.unwrap_or_default(), element(&text, "Region"), of_host];
    let is_name = |region: &&str| {
        !region.is_empty() && region.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    named.into_iter().find(is_name).map(str::to_owned)
}

/// Whether a retry of the same request may succeed.
fn is_overloaded(status: StatusCode) -> bool {
    status.is_server_error() || [StatusCode::TOO_MANY_REQUESTS, StatusCode::REQUEST_TIMEOUT].contains(&status)
}

/// The text of the first element with this name; empty if there is none.
fn element<'t>(xml: &'t str, name: &str) -> &'t str {
    let behind = xml.split_once(&format!("<{name}>")).map(|(_, behind)| behind);
    behind.and_then(|behind| behind.split_once('<')).map_or("", |(text, _)| text)
}

/// The minimum size that S3 allows for every piece but the last.
const PIECE_BYTES: usize = 5 * 1024 * 1024;
/// The size of the first range read, which covers a snapshot's head.
const FIRST_BYTES: u64 = 16 * 1024;
/// The longest response: a downloaded range of an object, or a list of 1,000 names.
const ANSWER_BYTES_MAX: usize = PIECE_BYTES;
/// The timeout of a request, long enough to transfer `PIECE_BYTES` on a slow link.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(300);
const TRIES_MAX: u32 = 5;
const RETRY: Limit<Backoff> = Limit { real: Backoff::millis(1_000, 8_000), tiny: Backoff::millis(1, 8_000) };

/// Why the `AWS_` variables describe no bucket, or why a request to the bucket failed.
#[derive(Debug, thiserror::Error)]
pub enum BucketError {
    #[error("s3://{place}: {name} is not set")]
    Unset { place: String, name: String },
    #[error("{endpoint}: {source}")]
    Endpoint { endpoint: String, source: UrlError },
    #[error(transparent)]
    InvalidRequest(hyper::http::Error),
    #[error(transparent)]
    Unanswered(RequestError),
    #[error("{}", refusal(.0))]
    Refused(Box<Response<Bytes>>),
    /// The store could not join the pieces of an upload.
    #[error("{message}")]
    NotCompleted { message: String },
}

#[cfg(test)]
mod tests;
