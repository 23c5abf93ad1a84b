//! Defines the enums whose keywords docs/reference/alarms.md explains. The explanations are in
//! `src/advice/explanations.rs`.

/// Defines an enum from a list of variants and their keywords.
macro_rules! catalogue {
    ($(#[$doc:meta])* pub enum $name:ident { $($variant:ident = $word:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum $name {
            $($variant,)+
        }

        impl $name {
            #[inline]
            pub fn as_str(self) -> &'static str {
                static KEYWORDS: &[&str] = &[$($word,)+];
                KEYWORDS[self as usize]
            }

            /// Returns `None` for a keyword of another version.
            pub fn from_keyword(word: &str) -> Option<Self> {
                [$(Self::$variant,)+].into_iter().find(|kind| kind.as_str() == word)
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.pad(self.as_str())
            }
        }

        /// Shows the keyword, so that the binary needs no second name for each variant.
        impl std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(self.as_str(), formatter)
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_str(self.as_str())
            }
        }

        /// Lets tests compare a variant with its keyword string, because users' scripts depend on the
        /// keywords.
        impl PartialEq<&str> for $name {
            fn eq(&self, word: &&str) -> bool {
                self.as_str() == *word
            }
        }
    };
}

pub(super) use catalogue;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use crate::admin::{AlarmKeyword, AlarmKind};

    #[test]
    fn a_status_keeps_the_alarm_of_another_version() {
        for (word, kind) in [("kafka-gap", Some(AlarmKind::KafkaGap)), ("later", None)] {
            let keyword: AlarmKeyword = serde_json::from_value(json!(word)).unwrap();
            assert_eq!(keyword.known(), kind);
            assert_eq!(json!(keyword), json!(word));
        }
    }
}
