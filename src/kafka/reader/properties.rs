//! The `properties` of a Kafka document: settings of Java's clients, a few of which apply here.

use fogfun_document::error::ErrorCollector;
use fogfun_document::fields;
use fogfun_document::yaml::{MappingEntry, Value, Yaml};

/// The `properties` of a Kafka document that the parser has not consumed yet.
pub struct UnreadProperties<'n>(Vec<&'n MappingEntry>);

impl<'n> UnreadProperties<'n> {
    pub fn read(node: Option<&'n Yaml>, errors: &mut ErrorCollector) -> Self {
        Self(node.map(|node| pairs(node, errors)).unwrap_or_default())
    }

    /// Removes a property, and returns its last value.
    pub(super) fn take(&mut self, name: &str) -> Option<&'n Yaml> {
        self.0.extract_if(.., |entry| entry.key == name).last().map(|entry| &entry.value)
    }

    pub(super) fn size(&mut self, name: &str, errors: &mut ErrorCollector) -> Option<usize> {
        fields::number(self.take(name)?, 1, u32::MAX, errors).map(|bytes| bytes as usize)
    }

    /// Reports the properties that were not consumed: as errors if ignoring them would change login, TLS or a
    /// Java class, and otherwise as warnings.
    pub fn finish(self, errors: &mut ErrorCollector) {
        for MappingEntry { key, key_place, .. } in self.0 {
            let help = match key.as_str() {
                _ if key.ends_with(".class") || key.ends_with(".classes") => "FogFun runs no Java classes",
                _ if key.starts_with("sasl.kerberos.") || key.starts_with("sasl.oauthbearer.") => LOGINS,
                "ssl.truststore.certificates" => "put the certificates in a file, and set `caFile`",
                "ssl.keystore.key" | "ssl.keystore.certificate.chain" => {
                    "put certificate and key in files, and set `clientCertificateFile` and `clientKeyFile`"
                }
                _ => {
                    errors.warn(*key_place, format!("the property `{key}` has no effect"), None);
                    continue;
                }
            };
            errors.add(*key_place, format!("the property `{key}` is not supported"), help.to_owned());
        }
    }
}

/// The entries of a list of mappings, as StateFun writes pairs, or of one mapping.
pub(super) fn pairs<'n>(node: &'n Yaml, errors: &mut ErrorCollector) -> Vec<&'n MappingEntry> {
    let items = if let Value::Sequence(items) = &node.value { items } else { std::slice::from_ref(node) };
    for item in items.iter().filter(|item| !matches!(item.value, Value::Mapping(_) | Value::Broken)) {
        // Do not show the item in the error, because it may hold a password.
        errors.add(item.place, "expected `name: value`", None);
    }
    items.iter().flat_map(Yaml::entries).collect()
}

pub(super) const LOGINS: &str =
    "FogFun logs in with PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 or a client certificate";
