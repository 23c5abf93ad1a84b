//! Suggests the nearest known name for a misspelt one, by edit distance.

/// Returns the candidate nearest to `word`, if at most a third of the letters differ. Case, `-` and `_` are
/// ignored.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let plain_word = plain(word);
    let length = plain_word.chars().count();
    // The allowed edit distance is below the word's length, so that at least one letter must match.
    let distance_max = (length / 3).max(1).min(length.saturating_sub(1));

    candidates
        .into_iter()
        .map(|candidate| (plain(candidate), candidate))
        .filter(|(plain, _)| length.abs_diff(plain.chars().count()) <= distance_max)
        .map(|(plain, candidate)| (strsim::osa_distance(&plain_word, &plain), candidate))
        .filter(|(distance, _)| *distance <= distance_max)
        .min()
        .map(|(_, candidate)| candidate)
}

/// Returns a hint for a misspelt name: ``did you mean `x`?``, or the list of all candidates if none is
/// similar.
pub fn help<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str> + Clone) -> String {
    if let Some(near) = nearest(word, candidates.clone()) {
        return format!("did you mean `{near}`?");
    }
    let mut all: Vec<String> = candidates.into_iter().map(|name| format!("`{name}`")).collect();
    match all.pop() {
        None => "there are none".to_owned(),
        Some(only) if all.is_empty() => format!("there is only {only}"),
        Some(last) => format!("there are {} and {last}", all.join(", ")),
    }
}

/// Normalises a word for comparison, and truncates it to bound the cost.
fn plain(word: &str) -> String {
    word.chars()
        .filter(|character| !matches!(character, '-' | '_'))
        .take(WORD_CHARACTERS_MAX)
        .flat_map(char::to_lowercase)
        .collect()
}

const WORD_CHARACTERS_MAX: usize = 128;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_nearest_name_is_suggested_only_if_near() {
        let keys = ["topics", "targets", "clientId", "id"];
        for (word, near) in [
            ("topcis", Some("topics")),
            ("client_id", Some("clientId")),
            ("ID", Some("id")),
            ("target", Some("targets")),
            ("spec", None),
            ("", None),
            ("x", None),
        ] {
            assert_eq!(nearest(word, keys), near, "{word}");
        }
        assert_eq!(help("zzz", ["a", "b", "c"]), "there are `a`, `b` and `c`");
        assert_eq!(help("zzz", ["a"]), "there is only `a`");
        assert_eq!(help("zzz", []), "there are none");
    }
}
