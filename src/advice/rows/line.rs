//! A line of a row: words with their emphasis, and times, which a browser writes in its own zone.

use serde::Serialize;

#[derive(Serialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct Line(Vec<Span>);

#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "lowercase")]
pub enum Span {
    Plain(String),
    Soft(String),
    Strong(String),
    /// A topic or another name, which keeps its own direction of writing.
    Name(String),
    Link(CallLink),
    /// Unix milliseconds.
    Time(u64),
    /// Milliseconds.
    Delay(u64),
}

/// Leads to one call, or without an `order` to all calls of the address.
#[derive(Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CallLink {
    pub text: String,
    #[serde(rename = "type")]
    pub function_type: String,
    pub id: String,
    pub order: Option<u64>,
    pub rank: Option<u64>,
}

impl Line {
    pub fn plain(text: impl Into<String>) -> Self {
        Self(vec![Span::Plain(text.into())])
    }

    pub fn soft(text: impl Into<String>) -> Self {
        Self(vec![Span::Soft(text.into())])
    }

    #[must_use]
    pub fn and(mut self, more: impl IntoIterator<Item = Span>) -> Self {
        self.0.extend(more);
        self
    }

    #[must_use]
    pub fn into_strong(self) -> Self {
        let strong = |span| if let Span::Plain(text) = span { Span::Strong(text) } else { span };
        self.into_iter().map(strong).collect()
    }

    /// The words as a browser shows them, with `…` in the place of each time.
    pub fn text(&self) -> String {
        self.0.iter().map(Span::text).collect()
    }
}

impl Span {
    fn text(&self) -> &str {
        match self {
            Self::Plain(text) | Self::Soft(text) | Self::Strong(text) | Self::Name(text) => text,
            Self::Link(link) => &link.text,
            Self::Time(_) | Self::Delay(_) => "…",
        }
    }
}

impl IntoIterator for Line {
    type Item = Span;
    type IntoIter = std::vec::IntoIter<Span>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl FromIterator<Span> for Line {
    fn from_iter<I: IntoIterator<Item = Span>>(spans: I) -> Self {
        Self(spans.into_iter().collect())
    }
}
