//! Sets fields from a table, in two passes: the class checks every row, and then each object applies its row.
//!
//! Applying a row is idempotent, so an import that was interrupted can be repeated.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::File;
use std::io::{self, Read};
use std::time::{Duration, Instant};

use fogfun_core::admin::objects::{Class, ObjectAnswer, ObjectAsk, ObjectRequest};
use fogfun_core::admin::wording::{count, grouped};
use fogfun_core::value::text::{NotUtf8, SAVE_AS_UTF_8, decode, decode_whole};
use fogfun_core::value::{Address, TypeName};

use super::ID;
use super::export::visit_rows;
use super::reader::{Row, at, is_csv, rows, without_typed_blanks};
use super::rounding::unrounded;
use super::stored::StateBeforeImport;
use super::summary::{ImportSummary, NAMED_MAX};
use crate::cli::arguments::{STANDARD_STREAM, StateImport};
use crate::cli::commands::dlq;
use crate::cli::commands::state::objects;
use crate::cli::node::addresses;
use crate::cli::{Exit, Failure, print_error};

pub(in crate::cli) fn import(arguments: &StateImport) -> Result<Exit, Failure> {
    let StateImport { function_type, file, data, dry_run } = arguments;
    let text = read(file).map(without_typed_blanks).map_err(|error| format!("{file}: {error}"))?;
    let Some(class) = addresses::class_of(data, function_type) else {
        addresses::warn_of_unknown_type(data, function_type);
        let text = format!(
            "an import needs a class to check the rows, and no class `{function_type}` has run on the \
             data directory {} with this version",
            data.display()
        );
        return Err(Failure(Exit::NotFound, text));
    };

    let unchanged = |Failure(exit, text)| Failure(exit, format!("{text}\nNothing was changed."));
    let stored = read_stored(arguments, &class, &text).map_err(unchanged)?;
    let import = Import { arguments, class, text, stored };
    let total = import.check().map_err(unchanged)?;

    if *dry_run {
        import.preview()?.print_preview(&import.class);
        return Ok(Exit::Done);
    }

    let mut summary = ImportSummary::default();
    import.apply(total, &mut summary).map_err(|Failure(exit, text)| {
        let done = grouped(summary.rows());
        Failure(
            exit,
            format!(
                "{text}\nAt least {done} of {} are set. Repeat the command for the rest.",
                count(total, "row")
            ),
        )
    })?;
    summary.print(&import.class);
    Ok(Exit::Done)
}

fn read(file: &str) -> io::Result<String> {
    let input: Box<dyn Read> =
        if file == STANDARD_STREAM { Box::new(io::stdin()) } else { Box::new(File::open(file)?) };
    let mut bytes = Vec::new();
    input.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!(
            "a table may be at most {} MiB: split it",
            FILE_BYTES_MAX >> 20
        )));
    }
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err(io::Error::other("this is a spreadsheet's own format: save it as CSV"));
    }
    let text = decode_whole(&bytes).map_err(|NotUtf8 { line }| {
        let remedy = if is_csv(&decode(&bytes)) { "save the table as \"CSV UTF-8\"" } else { SAVE_AS_UTF_8 };
        io::Error::other(format!("line {line} is not UTF-8: {remedy}"))
    })?;
    Ok(text.into_owned())
}

/// Reads what is stored for the ids and fields of the table. A wrong row is left to the check.
fn read_stored(arguments: &StateImport, class: &Class, text: &str) -> Result<StateBeforeImport, Failure> {
    let mut ids = HashSet::new();
    let mut states = BTreeSet::new();
    for row in rows(text, class).into_iter().flatten().map_while(Result::ok) {
        ids.insert(row.id.to_lowercase());
        states.extend(row.values.into_keys());
    }
    let mut stored = StateBeforeImport::new(states);
    visit_rows(&arguments.data, &arguments.function_type, Some(class), |row| {
        stored.add(row, &ids);
        Ok(())
    })?;
    Ok(stored)
}

struct Import<'a> {
    arguments: &'a StateImport,
    class: Class,
    text: String,
    stored: StateBeforeImport,
}

impl Import<'_> {
    /// Validates every row without changing anything, and returns the number of rows that set a field.
    fn check(&self) -> Result<u64, Failure> {
        let name = TypeName::parse(&self.arguments.function_type).map_err(|error| error.to_string())?;
        let mut lines = HashMap::new();
        let mut progress = ProgressPrinter::new("checked");
        self.in_batches(CHECK_BYTES, |batch| {
            for Row { line, id, .. } in batch {
                Address::new(name.clone(), id)
                    .map_err(|error| self.mistake(&at(*line, ID, &error.to_string())))?;
                self.class.check_id(id).map_err(|error| self.mistake(&at(*line, ID, &error)))?;
                if let Some(other) = self.stored.with_leading_zeros(id) {
                    let error = format!("`{id}` is new, but `{other}` exists: open that column as text, so that it keeps its zeros");
                    return Err(self.mistake(&at(*line, ID, &error)));
                }
                if let Some(earlier) = lines.insert(id.clone(), *line) {
                    return Err(self.mistake(&at(*line, ID, &format!("line {earlier} has `{id}` too"))));
                }
            }
            self.check_values(batch)?;
            progress.show(lines.len() as u64, None);
            Ok(())
        })?;
        self.warn_of_letter_case(&lines);
        self.warn_of_total(&lines);
        Ok(lines.len() as u64)
    }

    /// Has the object of the first row check all rows. Only a row's own object knows which undeclared keys it
    /// has stored, so that object repeats the check of a refused row.
    fn check_values(&self, mut rows: &[Row]) -> Result<(), Failure> {
        let StateImport { function_type, data, .. } = self.arguments;
        loop {
            let request = ObjectRequest::Check { rows: rows.iter().map(|row| row.values.clone()).collect() };
            let answer = objects::ask_object(data, [function_type, &rows[0].id], request)?;
            if answer.error.is_none() || !(1..rows.len()).contains(&answer.row) {
                return self.accept(&answer, &rows[0]);
            }
            rows = &rows[answer.row..];
        }
    }

    /// `lines` has the line of each id.
    fn warn_of_letter_case(&self, lines: &HashMap<String, usize>) {
        let with_other = |(id, line): (&'_ String, &usize)| {
            let other = self.stored.in_other_case(id)?;
            Some((*line, format!("`{id}` is new, and differs from `{other}` only in letter case")))
        };
        let mut warnings: Vec<_> = lines.iter().filter_map(with_other).collect();
        warnings.sort();
        for (line, text) in warnings.iter().take(NAMED_MAX) {
            print_error(&format!("warning: {}", at(*line, ID, text)));
        }
        if warnings.len() > NAMED_MAX {
            let all = count(warnings.len() as u64, "new id");
            print_error(&format!("warning: in all, {all} differ from existing ones only in letter case"));
        }
    }

    /// Warns if the last row looks like a spreadsheet's sums. `lines` has the line of each id.
    fn warn_of_total(&self, lines: &HashMap<String, usize>) {
        let Some((id, line)) = lines.iter().max_by_key(|(_, line)| **line) else { return };
        let word = id.trim_end_matches(':').to_lowercase();
        if ["total", "sum"].contains(&word.as_str()) && self.stored.texts_of(id).is_none() {
            let text = format!("`{id}` looks like a row of sums, but importing it creates an object");
            print_error(&format!("warning: {}", at(*line, ID, &text)));
        }
    }

    fn preview(&self) -> Result<ImportSummary, Failure> {
        let mut summary = ImportSummary::default();
        self.in_batches(APPLY_BYTES, |batch| {
            for row in batch {
                summary.add_preview(row, self.stored.texts_of(&row.id).as_ref(), &self.class);
            }
            Ok(())
        })?;
        Ok(summary)
    }

    fn apply(&self, total: u64, summary: &mut ImportSummary) -> Result<(), Failure> {
        let StateImport { function_type, data, .. } = self.arguments;
        let mut progress = ProgressPrinter::new("set");
        self.in_batches(APPLY_BYTES, |batch| {
            let ask = |row: &Row| ObjectAsk {
                id: row.id.clone(),
                request: ObjectRequest::Import { values: row.values.clone() },
            };
            let answers = objects::ask_objects(data, function_type, batch.iter().map(ask).collect())?;
            let mut outcome = Ok(());
            for answer in &answers {
                let accepted =
                    self.accept(answer, batch.iter().find(|row| row.id == answer.id).unwrap_or(&batch[0]));
                if accepted.is_ok() {
                    summary.add(answer);
                }
                outcome = outcome.and(accepted);
            }
            progress.show(summary.rows(), Some(total));
            outcome
        })
    }

    /// Calls `take` with the rows that set a field, in batches of about `bytes_max`.
    fn in_batches(
        &self,
        bytes_max: usize,
        mut take: impl FnMut(&[Row]) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        for row in rows(&self.text, &self.class).map_err(|error| self.mistake(&error))? {
            let row = row.and_then(|row| self.unrounded(row)).map_err(|error| self.mistake(&error))?;
            if row.values.is_empty() {
                continue;
            }
            let row_bytes = ROW_BYTES + serde_json::to_vec(&row.values).map_or(0, |json| json.len());
            if !batch.is_empty() && bytes + row_bytes > bytes_max {
                take(&std::mem::take(&mut batch))?;
                bytes = 0;
            }
            bytes += row_bytes;
            batch.push(row);
        }
        if batch.is_empty() { Ok(()) } else { take(&batch) }
    }

    /// Puts back or refuses what a spreadsheet has rounded. JSON Lines do not come from a spreadsheet.
    fn unrounded(&self, mut row: Row) -> Result<Row, String> {
        if !is_csv(&self.text) {
            return Ok(row);
        }
        let held = self.stored.texts_of(&row.id).unwrap_or_default();
        for field in &self.class.fields {
            if let Some(Some(text)) = row.values.get_mut(&field.state) {
                let held = held.get(&field.state).and_then(Option::as_deref);
                let exact =
                    unrounded(text, held, &field.kind).map_err(|error| at(row.line, &field.name, &error))?;
                *text = exact.to_owned();
            }
        }
        Ok(row)
    }

    fn accept(&self, answer: &ObjectAnswer, row: &Row) -> Result<(), Failure> {
        if let Some(why) = &answer.unanswered {
            let StateImport { function_type, data, .. } = self.arguments;
            let address = format!("{function_type}/{}", answer.id);
            if answer.is_behind_failures {
                return Err(
                    format!("{address}: {why}\n{}", dlq::remedy_for_failures(data, function_type)).into()
                );
            }
            return Err(
                format!("an import needs the running class, but {address} did not answer: {why}").into()
            );
        }
        let Some(error) = &answer.error else { return Ok(()) };
        Err(match answer.state.as_ref().and_then(|state| self.class.field(state)) {
            Some(field) => self.mistake(&at(row.line, &field.name, error)),
            None => self.mistake(&format!("line {}: {error}", row.line)),
        })
    }

    fn mistake(&self, text: &str) -> Failure {
        let file = &self.arguments.file;
        if file == STANDARD_STREAM { text.to_owned().into() } else { format!("{file}: {text}").into() }
    }
}

/// Writes a line on standard error every few seconds.
struct ProgressPrinter {
    verb: &'static str,
    shown: Instant,
}

impl ProgressPrinter {
    fn new(verb: &'static str) -> Self {
        Self { verb, shown: Instant::now() }
    }

    fn show(&mut self, rows: u64, total: Option<u64>) {
        if self.shown.elapsed() >= PROGRESS_EVERY {
            self.shown = Instant::now();
            let of_total = total.map(|total| format!(" of {}", grouped(total))).unwrap_or_default();
            print_error(&format!("{} {}{of_total} rows", self.verb, grouped(rows)));
        }
    }
}

/// The largest file to import. Chosen: some 300,000 rows, whose ids fit into a small board's memory beside
/// the node.
const FILE_BYTES_MAX: u64 = 16 << 20;
/// The overhead that is added to the size of each row's values. It limits the number of rows in a batch.
const ROW_BYTES: usize = 64;
/// The size of a batch to check. It is sent as one message, so it must stay below the size limit of a
/// message.
const CHECK_BYTES: usize = 24 * 1024;
/// The size of a batch of rows to apply. Chosen: up to 200 objects, which a small board calls within a
/// second.
const APPLY_BYTES: usize = 16 * 1024;
const PROGRESS_EVERY: Duration = Duration::from_secs(2);
