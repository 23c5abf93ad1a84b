//! Reads `FOGFUN_OPTIONS`, of which a Swarm uses only `--metrics 0.0.0.0:PORT`. It is pure.

use std::num::NonZeroU16;

use crate::cli::application::env_file::Variables;

#[derive(Default)]
pub(crate) struct NodeOptions {
    pub(crate) metrics_port: Option<u16>,
    /// The names of the other options. Their values may be secret.
    unused: Vec<String>,
}

impl NodeOptions {
    pub(crate) fn from_variables(variables: &Variables) -> Self {
        let text = variables.get("FOGFUN_OPTIONS").map_or("", String::as_str);
        let mut words = text.split_whitespace().peekable();
        let mut options = Self::default();
        while let Some(word) = words.next() {
            let value = words.next_if(|next| !next.starts_with("--"));
            let port = value.and_then(|it| it.strip_prefix("0.0.0.0:")?.parse::<NonZeroU16>().ok());
            match (word, port) {
                ("--metrics", Some(port)) => options.metrics_port = Some(port.get()),
                _ => options.unused.extend(word.split_inclusive('=').next().map(str::to_owned)),
            }
        }
        options
    }

    pub(crate) fn warning(&self) -> Option<String> {
        if self.unused.is_empty() {
            return None;
        }
        Some(format!(
            "warning: a Swarm ignores {} in FOGFUN_OPTIONS. It uses only `--metrics 0.0.0.0:PORT`.",
            self.unused.join(", ")
        ))
    }
}
