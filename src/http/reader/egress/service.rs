//! Reads the keys `delivered` and `refused` of `module.yaml`, which classify a server's responses.

use std::ops::RangeInclusive;

use fogfun_document::error::ErrorCollector;
use fogfun_document::fields::{self, MappingReader};
use fogfun_document::yaml::{Value, Yaml};

use crate::egress::{JsonFieldCondition, ResponseRules, StatusCodeSet};

pub(super) fn meaning(spec: &mut MappingReader<'_>, errors: &mut ErrorCollector) -> ResponseRules {
    let mut meaning = spec.optional("delivered").and_then(|node| delivered(node, errors)).unwrap_or_default();
    if let Some(node) = spec.optional("refused") {
        meaning.refused = statuses(node, errors);
        let mut delivered = meaning.delivered.iter().flat_map(|statuses| &statuses.0);
        let covers_refused = |all: &RangeInclusive<u16>| {
            meaning
                .refused
                .0
                .iter()
                .any(|refused| all.contains(refused.start()) && all.contains(refused.end()))
        };
        if meaning.field.is_none() && delivered.any(covers_refused) {
            errors.add(
                node.place,
                "a status is both `delivered` and `refused`",
                "remove it from one of the two lists".to_owned(),
            );
        }
    }
    meaning
}

fn delivered(node: &Yaml, errors: &mut ErrorCollector) -> Option<ResponseRules> {
    if !matches!(node.value, Value::Mapping(_)) {
        return Some(ResponseRules { delivered: Some(statuses(node, errors)), ..ResponseRules::default() });
    }
    let mut fields = MappingReader::new(node, "`delivered`", errors)?;
    let delivered =
        fields.optional("status").map_or_else(|| StatusCodeSet(vec![SUCCESS]), |it| statuses(it, errors));
    let name = fields.required("field", "ok").and_then(|node| fields::text(node, errors));
    let equals = fields.optional("equals").and_then(|node| fields::text(node, errors)).unwrap_or("true");
    fields.finish(errors);
    let field = JsonFieldCondition {
        pointer: format!("/{}", name?.trim_start_matches('/')),
        equals: equals.to_owned(),
    };
    Some(ResponseRules { delivered: Some(delivered), field: Some(field), ..ResponseRules::default() })
}

/// Reads one status or a list of them.
fn statuses(node: &Yaml, errors: &mut ErrorCollector) -> StatusCodeSet {
    let items = match &node.value {
        Value::Sequence(items) if !items.is_empty() => items,
        _ => std::slice::from_ref(node),
    };
    let wanted = "a status from 200 to 599, or a class such as `2xx`";
    let read = |item: &Yaml| {
        item.text()
            .and_then(parse_status)
            .or_else(|| fields::expected(item.place, wanted, &item.value, errors))
    };
    StatusCodeSet(items.iter().filter_map(read).collect())
}

fn parse_status(text: &str) -> Option<RangeInclusive<u16>> {
    let first = text.replace("xx", "00").parse().ok()?;
    let last = text.replace("xx", "99").parse().ok()?;
    (first >= 200 && last <= 599).then_some(first..=last)
}

const SUCCESS: RangeInclusive<u16> = 200..=299;
