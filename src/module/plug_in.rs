//! Tells a name that a Java plug-in defines from a misspelt one.
//!
//! A JAR on StateFun's class path can add kinds and transports. FogFun runs no Java, so it refuses such a
//! module, and says what can replace the plug-in.

use super::error::{ErrorCollector, Span};
use super::suggest;

/// Whether `kind` is in FogFun's namespace, whether or not it exists.
pub(super) fn is_fogfuns(kind: &str) -> bool {
    kind.split(['.', '/']).next() == Some("fogfun")
}

/// Whether `name` probably comes from a Java plug-in: it is not FogFun's, nor a misspelling of a `known`
/// name.
pub(super) fn defines(name: &str, known: &[&str]) -> bool {
    name.contains('/') && !is_fogfuns(name) && !known.iter().any(|known| is_near_miss(name, known))
}

/// Reports a kind that only a plug-in defines.
pub(super) fn report_kind(kind: &str, place: Span, errors: &mut ErrorCollector) {
    let message =
        format!("unknown kind `{kind}`: only a Java plug-in can define it, and FogFun runs no Java");
    let help = "replace an ingress or egress by one for Kafka, MQTT or HTTP, and serve embedded functions \
                from an endpoint";
    errors.add(place, message, help.to_owned());
}

/// Compares word by word, because whole names share so much that `io.statefun.pulsar.v1/ingress` would be
/// near to Kafka's kind. A version such as `v1` may differ or be missing.
fn is_near_miss(name: &str, known: &str) -> bool {
    let mut long_words = known.split(SEPARATORS).filter(|word| word.len() > 2);
    long_words.all(|word| suggest::nearest(word, name.split(SEPARATORS)).is_some())
}

const SEPARATORS: [char; 2] = ['.', '/'];
