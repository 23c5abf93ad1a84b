//! The stub that replaces a protocol in a program that was built without the protocol's Cargo feature.
//!
//! The stub refuses the protocol's YAML documents, so a board whose module needs the protocol neither starts
//! nor leads. It changes none of the protocol's stored keys, which a program with the feature can use again.

use fogfun_core::admin::wording::lacks_feature;
use fogfun_core::connector::{ConnectorConfig, LeftoverKeys, SessionCleanupPlan};
use fogfun_core::state::key::Key;

use crate::error::ErrorCollector;
use crate::protocol::ConnectorProtocol;
use crate::settings::DeclaredSettings;
use crate::yaml::Yaml;

pub struct MissingFeature {
    /// The Cargo feature of the crate `fogfun`.
    pub feature: &'static str,
    pub kinds: &'static [&'static str],
    pub owns: fn(&Key<'_>) -> bool,
}

impl ConnectorProtocol for MissingFeature {
    fn kinds(&self) -> &[&'static str] {
        self.kinds
    }

    fn read(
        &self,
        kind: &str,
        spec: &Yaml,
        errors: &mut ErrorCollector,
    ) -> Option<DeclaredSettings<dyn ConnectorConfig>> {
        let message = format!("the kind `{kind}` is not available");
        errors.reject(spec.begin(), message, lacks_feature(self.feature))
    }

    fn owns(&self, key: &Key<'_>) -> bool {
        (self.owns)(key)
    }

    /// Handles the protocol's leftover stored keys, and reports the missing Cargo feature if some still
    /// matter, as Kafka's offsets do. Records left in an outbox raise a separate alarm.
    fn retire(&self, leftover: LeftoverKeys<'_>) -> SessionCleanupPlan {
        let mut keys = leftover.stored.iter().filter_map(|(key, _)| Key::decode(key));
        let missing_feature = keys.any(|key| key.outlasts_connector()).then_some(self.feature);
        SessionCleanupPlan { missing_feature, ..SessionCleanupPlan::from_outbox(leftover) }
    }

    /// Fails, because this stub cannot mark a transfer of the state to Flink as outdated. A later build with
    /// the Cargo feature would then continue the transfer from outdated data.
    fn outdated(&self, _: &[u8]) -> Result<Option<Vec<u8>>, String> {
        Err(format!("the stored data shows a move to Flink, but {}", lacks_feature(self.feature)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use fogfun_core::state::key::HASHED_INCARNATIONS;

    use super::*;
    use crate::error::SourceFile;

    const KAFKA: MissingFeature = MissingFeature { feature: "kafka", kinds: &["a/ingress"], owns: |_| true };
    const OFFSET: Key<'static> = Key::Accepted { id: "a/b", incarnation: HASHED_INCARNATIONS, number: 0 };
    const RECORD: Key<'static> = Key::Outbox { id: "a/b", incarnation: u64::MAX, number: 0 };

    fn retire(keys: &[Key<'_>]) -> SessionCleanupPlan {
        let stored = keys.iter().map(|key| (key.to_vec(), vec![1])).collect();
        KAFKA.retire(LeftoverKeys { name: "a/b", stored, identity: 1, module: &Default::default() })
    }

    #[test]
    fn a_document_is_refused_with_the_name_of_the_feature() {
        let text = "id: a/b";
        let mut errors = ErrorCollector::new(Arc::new(SourceFile::new("m", text)));
        let documents = crate::yaml::read(text, None, &mut errors);
        assert!(KAFKA.read("a/ingress", &documents[0], &mut errors).is_none());
        let error = errors.finish(()).unwrap_err().to_string();
        assert!(error.contains("`a/ingress`") && error.contains("the feature `kafka`"), "{error}");
    }

    #[test]
    fn stored_keys_are_reported_and_stay_as_they_are() {
        let retired = retire(&[RECORD, OFFSET]);
        assert_eq!((retired.unsent, retired.missing_feature), (1, Some("kafka")));
        assert!(retired.marked.is_none() && retired.to_delete.is_none() && retired.kept.is_none());
        assert_eq!(retire(&[]).missing_feature, None);
    }

    #[test]
    fn a_stored_move_is_not_restored_unmarked() {
        assert!(KAFKA.outdated(&[3]).unwrap_err().contains("the feature `kafka`"));
    }
}
