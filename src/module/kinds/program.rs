//! `program` of an endpoint: a command that the node starts, as an alternative to a URL.

use std::path::Path;
use std::sync::Arc;

use fogfun_core::remote::config::UrlTemplate;
use fogfun_core::remote::program::{PROCESSES_MAX, Program};

use crate::error::ErrorCollector;
use crate::fields;
use crate::yaml::{Value, Yaml};

/// Reads a command line. No shell is involved: a string is split at whitespace, and a list is used as it is.
pub(super) fn read(
    node: &Yaml,
    processes: Option<&Yaml>,
    errors: &mut ErrorCollector,
) -> Option<UrlTemplate> {
    let processes = processes.map_or(Some(1), |node| read_processes(node, errors));
    let words = match &node.value {
        Value::Sequence(items) => {
            let words: Vec<_> =
                items.iter().map(|item| fields::text(item, errors).map(str::to_owned)).collect();
            words.into_iter().collect::<Option<Vec<String>>>()?
        }
        _ => {
            let text = fields::text(node, errors)?;
            if let Some(odd) = text.chars().find(|odd| OF_SHELLS.contains(*odd)) {
                let message =
                    format!("this command does not run in a shell, so `{odd}` has no special meaning");
                let words: Vec<String> = text.split_whitespace().map(|word| format!("{word:?}")).collect();
                let help = format!(
                    "to pass the arguments literally, write them as a list: `[{}]`",
                    words.join(", ")
                );
                return errors.reject(node.place, message, help);
            }
            text.split_whitespace().map(str::to_owned).collect()
        }
    };
    if words.first().is_none_or(|word| word.trim().is_empty()) {
        return errors.reject(node.place, "`program` must not be empty", EXAMPLE.to_owned());
    }
    let directory = errors.beside("");
    let directory = if directory == Path::new("") { ".".into() } else { directory };
    Some(UrlTemplate::Program(Arc::new(Program { words, directory, processes: processes? })))
}

/// Reads `processes`. [`EACH_CORE`] is read as 1, and replaced later when the number of cores is known.
fn read_processes(node: &Yaml, errors: &mut ErrorCollector) -> Option<usize> {
    let count = match node.text() {
        Some(EACH_CORE) => Some(1),
        text => text.and_then(|text| text.parse().ok()).filter(|count| (1..=PROCESSES_MAX).contains(count)),
    };
    let expected = format!("a number of processes from 1 to {PROCESSES_MAX}, or `{EACH_CORE}`");
    count.or_else(|| fields::expected(node.place, &expected, &node.value, errors))
}

/// The value of `processes` that asks for one process for each core.
pub(crate) const EACH_CORE: &str = "cores";

const EXAMPLE: &str = "for example `python3 functions.py`";
/// Shell metacharacters, which suggest that the command expects a shell.
const OF_SHELLS: &str = "'\"`\\|&;<>()$*?~#";
