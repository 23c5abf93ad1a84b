//! Decides whether a topic that reached no receiver is probably a misspelling of an ingress's topic.

use fogfun_core::value::suggest;

/// Whether `topic` differs from `pattern` in exactly one level, which is spelt similarly. `pattern` may have
/// placeholders and wildcards. The spelling is compared last, so an unrelated topic costs no allocation.
pub fn is_near_miss(pattern: &str, topic: &str) -> bool {
    let mut levels = topic.split('/');
    let mut differing = None;
    for expected in pattern.split('/').take_while(|level| *level != "#") {
        let Some(level) = levels.next() else { return false };
        if expected == level || expected.contains(['+', '{']) {
            continue;
        }
        if differing.is_some() {
            return false;
        }
        differing = Some((expected, level));
    }

    let is_too_long = levels.next().is_some() && !pattern.ends_with('#');
    !is_too_long && differing.is_some_and(|(expected, level)| suggest::nearest(level, [expected]).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_near_miss_has_one_misspelt_level() {
        for (pattern, topic, is_near) in [
            ("room/{id}/motoin", "room/hall/motion", true),
            ("tele/+/STATE", "tele/plug/state", true),
            ("zigbee2mqtt/#", "zigbee2mqt/hall/set", true),
            ("boiler/{id}/temp", "tele/plug/STATE", false),
            ("tele/{id}/SENSOR", "tele/plug/STATE", false),
            ("room/{id}/motoin", "rom/hall/motion", false),
            ("room/{id}/motoin", "room/hall/motion/set", false),
            ("room/{id}/motoin", "rom/hall", false),
            ("room/{id}", "room/hall", false),
        ] {
            assert_eq!(is_near_miss(pattern, topic), is_near, "{pattern} {topic}");
        }
    }
}
