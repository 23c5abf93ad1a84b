//! The text of a module that the boards of a cluster compare.

/// The keys of the wiring that are left out, because the text must be the same as in the last release.
const UNCOMPARED_KEYS: [&str; 3] = ["source", "sourceTopic", "methodKeys"];

/// Returns a module's text without those keys, each of which the wiring writes in a line of its own.
pub fn compared_text(text: &str) -> String {
    let key_of = |line| Some(str::strip_prefix(line, "  ")?.split_once(':')?.0);
    let is_compared = |line: &_| key_of(*line).is_none_or(|key| !UNCOMPARED_KEYS.contains(&key));
    text.split_inclusive('\n').filter(is_compared).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boards_compare_the_wiring_that_an_older_version_has_too() {
        let older = "kind: fogfun.mqtt.v1/egress  # app.py:4\nspec:\n  id: home/lamp.room\n";
        let newer =
            format!("{older}  source: output\n  sourceTopic: \"lamp/{{room}}\"\n  methodKeys: {{}}\n");
        assert_eq!(compared_text(&newer), older);
    }
}
