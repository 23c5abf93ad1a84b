//! Separates the path of a request from its fields.
//!
//! Some weather stations append their fields to the configured path as it is, so the `?` is missing unless
//! the user has typed it. If those fields were read as part of the id, each reading would create a new id.

use hyper::{Method, StatusCode, Uri};

use super::ErrorResponse;

const SLASHES: [&str; 3] = ["/", "%2F", "%2f"];

#[derive(Debug, PartialEq)]
pub(super) struct Url<'a> {
    pub(super) path: &'a str,
    pub(super) query: Option<&'a str>,
}

impl<'a> Url<'a> {
    pub(super) fn from_uri(uri: &'a Uri) -> Self {
        Self { path: uri.path(), query: uri.query() }
    }

    /// Reads the URL of a request without a body. If it has no query string, a path with both `&` and `=`
    /// ends in fields. The ingress's own `prefix` may have any characters.
    pub(super) fn from_bare_request(
        method: &Method,
        uri: &'a Uri,
        prefix: &str,
    ) -> Result<Self, ErrorResponse> {
        let path = uri.path();
        let rest = path.strip_prefix(prefix).unwrap_or(path);
        match (uri.query(), rest.split_once('&')) {
            (None, Some((address, _))) if address.contains('=') => {
                let text = "fields follow the id without a `?`, so the end of the id is unknown: end the \
                            path in the device's settings with `?`. An `&` in an id is written `%26`";
                Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text))
            }
            (None, Some((_, fields))) if fields.contains('=') => {
                // A proxy has read these fields as part of the path. It may have admitted the request, and
                // made a POST of it, for the method that it saw behind their last slash.
                if *method == Method::POST && SLASHES.iter().any(|slash| fields.contains(slash)) {
                    let text = "the fields behind the `&` contain a slash, so the end of the path is \
                                unknown: begin them with `?`. An `&` in an id is written `%26`";
                    return Err(ErrorResponse::new(StatusCode::BAD_REQUEST, text));
                }
                let path = &path[..path.len() - fields.len() - "&".len()];
                Ok(Self { path, query: Some(fields) })
            }
            _ => Ok(Self::from_uri(uri)),
        }
    }
}
