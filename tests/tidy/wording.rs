//! Checks that the manual and the product's messages use one word for each thing.

use std::path::Path;

use super::{code_of, files_under, is_word, prose_of, read, root};

/// Phrases that users should not read, each with what to write instead.
const REPLACED: [(&str, &str); 10] = [
    ("a text", "a string"),
    ("texts", "strings"),
    ("the base", "the database"),
    ("a fold", "a compaction"),
    ("intake", "input"),
    ("memory account", "memory limit"),
    ("a blank", "a space"),
    ("blanks", "spaces"),
    ("board file", "board profile"),
    ("board files", "board profiles"),
];

/// With these words behind it, such a phrase means something else.
const OTHER_MEANINGS: [&str; 7] = ["class", "editor", "field", "file", "frame", "line", "sensor"];

/// After a comma and before these words, "also" should be "even" or "including".
const AFTER_ALSO: [&str; 12] =
    ["after", "as", "at", "during", "for", "if", "in", "on", "over", "under", "when", "with"];

#[test]
fn the_manual_uses_the_usual_words() {
    let folders = ["docs/guide", "docs/reference"].map(|name| files_under(&root().join(name), "md"));
    let others = ["README.md", "docs/README.md", "boards/README.md"].map(|name| root().join(name));

    let mut wrong = Vec::new();
    for path in folders.into_iter().flatten().chain(others) {
        wrong.extend(prose_of(&read(&path)).flat_map(|line| complaints(&path, line)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_products_messages_use_the_usual_words() {
    let sources = ["rs", "py", "js"].into_iter().flat_map(|ending| files_under(&root().join("src"), ending));

    let mut wrong = Vec::new();
    for path in sources.filter(|path| is_product(path)) {
        let code = without_comments(&path);
        // A literal without a space is a name.
        let sentences = code.lines().flat_map(literals_in).filter(|literal| literal.contains(' '));
        wrong.extend(sentences.flat_map(|sentence| complaints(&path, sentence)));
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_check_finds_phrases_outside_of_code() {
    let count = |text| complaints(Path::new("page"), text).len();
    assert_eq!(count("The base has a text, also after a crash."), 3);
    assert_eq!(count("`the base` of {texts} is a text file, also known as [a link](#intake)."), 0);
}

fn is_product(path: &Path) -> bool {
    let path = path.strip_prefix(root()).unwrap();
    let is_in_tests = path.iter().any(|part| part == "tests" || part == "fake" || part == "sim");
    !is_in_tests && !path.to_string_lossy().ends_with("tests.rs")
}

/// Returns the code of a file, with each literal on one line.
fn without_comments(path: &Path) -> String {
    let text = read(path);
    let code = match path.extension().unwrap().to_str() {
        Some("py") => text.split("\"\"\"").step_by(2).collect(),
        Some("js") => code_of(&text).replace('`', "\""),
        _ => code_of(&text),
    };
    code.replace("\\\n", "").replace("\\\"", "").replace("'\"'", "")
}

fn literals_in(line: &str) -> impl Iterator<Item = &str> {
    line.split('"').skip(1).step_by(2)
}

fn complaints(path: &Path, text: &str) -> Vec<String> {
    let prose = [("`", "`"), ("{", "}"), ("](", ")")].into_iter().fold(text.to_lowercase(), without_spans);
    let prose = prose.replace(',', " , ");
    let words: Vec<&str> = prose.split(|it| !is_word(it) && it != ',').filter(|it| !it.is_empty()).collect();

    let mut found = Vec::new();
    for rest in (0..words.len()).map(|start| &words[start..]) {
        if let [",", "also", next, ..] = rest
            && AFTER_ALSO.contains(next)
        {
            found.push("even, or including");
        }

        for (phrase, instead) in REPLACED {
            let phrase: Vec<&str> = phrase.split(' ').collect();
            if let Some(after) = rest.strip_prefix(&phrase[..])
                && after.first().is_none_or(|next| !OTHER_MEANINGS.contains(next))
            {
                found.push(instead);
            }
        }
    }
    found.iter().map(|instead| format!("{}: write \"{instead}\" in: {text}", path.display())).collect()
}

/// Replaces each span between these marks by a neutral word.
fn without_spans(mut text: String, (opening, closing): (&str, &str)) -> String {
    while let Some(start) = text.find(opening)
        && let Some(length) = text[start + opening.len()..].find(closing)
    {
        text.replace_range(start..start + opening.len() + length + closing.len(), " _ ");
    }
    text
}
