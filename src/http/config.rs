//! The settings of HTTP ingresses and of the playground's egress, from `module.yaml`.
//!
//! - `fogfun.http.v1/ingress`: `POST <path>/<namespace>/<name>/<id>` is a record to that function.
//! - `io.statefun.playground.v1/ingress` and `/egress`: the two ports of StateFun's playground, under the ids
//!   that its greeters use.

use std::net::SocketAddr;
use std::time::Duration;

use fogfun_core::remote::config::ServedTypes;
use fogfun_core::value::TypeName;

/// One listening port and its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpConfig {
    /// The ingress's or egress's id, unique among all of them.
    pub name: TypeName,
    /// The listening address, unique among all ports.
    pub listen: SocketAddr,
    pub role: HttpRole,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HttpRole {
    Ingress(HttpIngress),
    /// Clients fetch the records sent to [`PLAYGROUND_EGRESS`], each once, with `GET /<topic>`.
    PlaygroundEgress {
        /// The topics that clients can fetch, without duplicates.
        topics: Vec<String>,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HttpIngress {
    pub dialect: RequestFormat,
    /// The prefix before `/<namespace>/<name>/<id>`: empty, or with a leading and no trailing slash.
    pub path: String,
    pub targets: AllowedTargets,
    /// Functions, each with one of its methods. A path to such a function ends with a method's name.
    pub function_methods: Vec<(TypeName, String)>,
    /// Those of the methods that get a request's body as it was sent, whatever its type.
    pub raw_methods: Vec<(TypeName, String)>,
    /// Origins whose web pages may send records (`https://panel.example`). Other origins are refused, because
    /// any web page can make a browser send requests into its local network.
    pub origins: Vec<String>,
    /// Whether a `GET` sends a record too. Off by default, because crawlers and link previews fetch URLs.
    pub allows_get: bool,
    /// The size limit for a body, in bytes, if it is lower than the limit for values. A longer body is
    /// refused without being read.
    pub payload_bytes_max: Option<usize>,
    /// Idempotency keys remembered per target. A request that repeats a forgotten key is handled as a new
    /// record. Zero remembers none.
    pub idempotency_keys: u16,
    /// The longest that `Prefer: wait=…` may hold a request open; zero never waits for a reply.
    pub wait_max: Duration,
}

impl HttpIngress {
    pub fn methods_of(&self, function_type: &str) -> Vec<&str> {
        let own = self.function_methods.iter().filter(|(function, _)| function.as_str() == function_type);
        own.map(|(_, method)| method.as_str()).collect()
    }

    pub fn is_raw(&self, function_type: &TypeName, method: &str) -> bool {
        self.raw_methods.iter().any(|(function, name)| function == function_type && name == method)
    }

    /// The methods that send a record, as in an `allow` header.
    pub fn methods(&self) -> &'static str {
        if self.allows_get { "GET, POST" } else { "POST" }
    }
}

/// The request format of an ingress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestFormat {
    /// `POST`, and `GET` if allowed; the content type is the value's type.
    Fogfun,
    /// StateFun's playground: any method. `application/vnd.<typename>` is the value's type; the default is a
    /// string.
    Playground,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedTargets {
    Every,
    /// Clients may address only these functions and namespaces. The list is not empty.
    Listed(Vec<ServedTypes>),
}

impl AllowedTargets {
    /// The function types that are listed by their full names.
    pub fn functions(&self) -> impl Iterator<Item = &TypeName> {
        let listed = match self {
            Self::Every => &[][..],
            Self::Listed(listed) => listed,
        };
        listed.iter().filter_map(|served| match served {
            ServedTypes::Function(name) => Some(name),
            ServedTypes::Namespace(_) => None,
        })
    }

    /// Whether clients may address this function type. Does not check that it is bound.
    pub fn allow(&self, function_type: &TypeName) -> bool {
        match self {
            Self::Every => true,
            Self::Listed(listed) => listed.iter().any(|served| match served {
                ServedTypes::Function(name) => name == function_type,
                ServedTypes::Namespace(namespace) => namespace == function_type.namespace(),
            }),
        }
    }
}

pub const PLAYGROUND_INGRESS: TypeName = TypeName::from_static("io.statefun.playground/ingress");
pub const PLAYGROUND_EGRESS: TypeName = TypeName::from_static("io.statefun.playground/egress");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_namespace_allows_its_functions_only() {
        let fridge = TypeName::from_static("example/fridge");
        let oven = TypeName::from_static("other/oven");
        assert!(AllowedTargets::Every.allow(&fridge));
        let exact = AllowedTargets::Listed(vec![ServedTypes::Function(fridge.clone())]);
        assert!(exact.allow(&fridge) && !exact.allow(&oven));
        let namespace = AllowedTargets::Listed(vec![ServedTypes::Namespace("other".into())]);
        assert!(namespace.allow(&oven) && !namespace.allow(&fridge));
    }
}
