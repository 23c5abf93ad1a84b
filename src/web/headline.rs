//! Splits the text of a failure into a headline, which says what failed and why, and the detail below it.
//!
//! Programs and stored dead letters give a failure only as text. Its file and line, its endpoint and its
//! attempt follow the cause in parentheses, so the detail begins at the first of these. No word is dropped.

/// Returns the headline and the detail of a problem's text, or of a dead letter's reason.
pub(crate) fn split(text: &str) -> (&str, Option<&str>) {
    for (index, _) in text.match_indices(" (") {
        let (headline, detail) = text.split_at(index);
        if detail.split(['(', ')']).nth(1).is_some_and(is_detail) {
            return (headline, Some(detail.trim_start()));
        }
    }
    (text, None)
}

/// Whether FogFun has added these words in parentheses. A function's own error may have parentheses too.
fn is_detail(words: &str) -> bool {
    let has_numbered = |label: &str| {
        words.split_once(label).is_some_and(|(_, rest)| rest.starts_with(|it: char| it.is_ascii_digit()))
    };
    let is_endpoint = words.starts_with("at `") || words.starts_with("at http");
    is_endpoint || has_numbered(", line ") || has_numbered(", attempt ")
}

#[cfg(test)]
mod tests {
    use fogfun_core::admin::reasons::FailedCall;

    use super::*;

    #[test]
    fn the_detail_begins_at_the_line_the_call_or_the_endpoint() {
        let cause = "fogfun.Reject: 900 °C is too hot (at most 60)";
        let call = FailedCall::new("home/room/hall", "`python3 -m fogfun app.py`", 1, cause).call;
        for detail in [
            format!("(app.py, line 9, in read: raise Reject(why)) ({call})"),
            format!("({call})"),
            "(src/main.rs, line 7)".to_owned(),
            "(at `python3 functions.py`)".to_owned(),
            "(at http://functions/statefun)".to_owned(),
        ] {
            assert_eq!(split(&format!("{cause} {detail}")), (cause, Some(detail.as_str())));
        }
    }

    #[test]
    fn other_parentheses_stay_in_the_headline() {
        for text in ["", "cut off (", "Connection refused (os error 111)", "jam (hall 2, line A)"] {
            assert_eq!(split(text), (text, None));
        }
    }
}
