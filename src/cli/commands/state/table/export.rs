//! Streams the objects of a type as CSV or JSON Lines. It only reads, so it also works on a stopped node.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::path::Path;

use fogfun_advice::table::{Cell, Row, RowReader, cell_of};
use fogfun_core::admin::AdminReply;
use fogfun_core::admin::objects::{Class, Field, Kind};
use fogfun_process::logger::printable;
use serde_json::Value;

use super::ID;
use super::cells::{guarded, guarded_id, is_number, quoted};
use crate::cli::arguments::StateExport;
use crate::cli::node::data::with_data;
use crate::cli::node::{addresses, ask};
use crate::cli::{Exit, Failure, LAYOUT, print_error};

pub(in crate::cli) fn export(arguments: &StateExport) -> Result<Exit, Failure> {
    if arguments.json && arguments.decimal_comma {
        return Err(Failure::usage("JSON has no decimal commas: leave out --json or --decimal-comma"));
    }
    let class = addresses::class_of(&arguments.data, &arguments.function_type);
    let columns = match &class {
        Some(class) => class.fields.clone(),
        None => states_as_columns(arguments)?,
    };
    let mut out = BufWriter::new(io::stdout().lock());
    // A file must have each text as it is stored, but a terminal would obey its control codes.
    let is_terminal = io::stdout().is_terminal();
    let mut write_line = |line: &str| {
        if is_terminal { writeln!(out, "{}", printable(line, LAYOUT)) } else { writeln!(out, "{line}") }
    };
    let lacks = if arguments.json {
        visit_rows(&arguments.data, &arguments.function_type, class.as_ref(), |row| {
            write_line(&json_of(row, &columns))
        })?
    } else {
        let format =
            if arguments.decimal_comma { CsvDialect::DecimalComma } else { CsvDialect::DecimalPoint };
        written(write_line(&format.header(&columns)))?;
        visit_rows(&arguments.data, &arguments.function_type, class.as_ref(), |row| {
            write_line(&format.row(row, &columns))
        })?
    };
    written(out.flush())?;
    for table in class.iter().flat_map(|class| &class.tables) {
        let list = with_data("fogfun state list", &arguments.data);
        print_error(&format!(
            "note: the export leaves out the table or buffer `{table}`. `{list}` shows its entries"
        ));
    }
    ask::whole(&lacks, Exit::Done)
}

/// Finds the columns for a function without a class, which declares no fields, by reading all its states
/// once.
fn states_as_columns(arguments: &StateExport) -> Result<Vec<Field>, Failure> {
    let mut names = BTreeSet::new();
    visit_rows(&arguments.data, &arguments.function_type, None, |row| {
        names.extend(row.cells.keys().cloned());
        Ok(())
    })?;
    if names.is_empty() {
        addresses::warn_of_unknown_type(&arguments.data, &arguments.function_type);
        return Err(Failure(Exit::NotFound, format!("not found: {} has no state", arguments.function_type)));
    }
    Ok(names.into_iter().map(|name| Field { state: name.clone(), name, ..Field::default() }).collect())
}

pub(in crate::cli) fn visit_rows(
    data: &Path,
    function_type: &str,
    class: Option<&Class>,
    mut visit: impl FnMut(&Row) -> io::Result<()>,
) -> Result<ask::ReplyCaveats, Failure> {
    let mut lacks = ask::ReplyCaveats::default();
    let mut reader = RowReader::new(function_type, class);
    while let Some(request) = reader.next_request() {
        let AdminReply::State { entries, next } = ask::part(data, &request, &mut lacks)? else {
            return Err(ask::unexpected());
        };
        if !written(reader.take(entries, next).iter().try_for_each(&mut visit))? {
            break;
        }
    }
    Ok(lacks)
}

/// Returns whether the output is still read. A closed pipe, as after `| head`, is not an error.
fn written(result: io::Result<()>) -> Result<bool, Failure> {
    match result {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(format!("cannot write the table: {error}").into()),
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum CsvDialect {
    DecimalPoint,
    DecimalComma,
}

impl CsvDialect {
    fn header(self, columns: &[Field]) -> String {
        self.line(ID, columns.iter().map(|column| guarded(&column.name).into_owned()))
    }

    fn row(self, row: &Row, columns: &[Field]) -> String {
        let cell = |column: &Field| row.cells.get(&column.state).map(|cell| self.cell(cell, column));
        self.line(&guarded_id(&row.id), columns.iter().map(|column| cell(column).unwrap_or_default()))
    }

    fn line(self, first: &str, others: impl Iterator<Item = String>) -> String {
        let mut line = quoted(first).into_owned();
        for cell in others {
            line.push(if self == Self::DecimalComma { ';' } else { ',' });
            line.push_str(&quoted(&cell));
        }
        line
    }

    fn cell(self, cell: &Cell, column: &Field) -> String {
        // An import skips an empty cell. So an empty text is written as an empty cell only if the field's
        // default is empty too.
        if cell.text.is_empty() && column.default_value().is_some_and(|it| cell_of(&it) == *cell) {
            return String::new();
        }
        if self == Self::DecimalComma && cell.text.parse::<f64>().is_ok_and(f64::is_finite) {
            return for_decimal_commas(cell, &column.kind);
        }
        guarded(&cell.text).into_owned()
    }
}

/// Writes a cell that looks like a number for a spreadsheet with decimal commas.
fn for_decimal_commas(cell: &Cell, kind: &Kind) -> String {
    let has_three_decimals = cell.text.split_once('.').is_some_and(|(_, decimals)| {
        decimals.len() == 3 && decimals.bytes().all(|byte| byte.is_ascii_digit())
    });
    if is_number(kind) || *kind == Kind::Undeclared && cell.is_json {
        cell.text.replace('.', ",")
    } else if cell.is_json && has_three_decimals {
        // A field such as a union would read `0,004` as a text, so its number keeps the point. With a fourth
        // decimal, the spreadsheet does not take that point for a thousands separator.
        format!("{}0", cell.text)
    } else {
        cell.text.clone()
    }
}

fn json_of(row: &Row, columns: &[Field]) -> String {
    let pair = |column: &Field| {
        let value = row.cells.get(&column.state).map_or_else(|| "null".to_owned(), Cell::to_json);
        format!(",{}:{value}", Value::from(&*column.name))
    };
    format!("{{\"{ID}\":{}{}}}", Value::from(&*row.id), columns.iter().map(pair).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_get_a_decimal_comma() {
        for (text, is_json, kind, expected) in [
            ("0.004", false, Kind::Decimal, "a;\"0,004\""),
            ("-1.5", true, Kind::Float, "a;\"-1,5\""),
            ("-inf", false, Kind::Float, "a;'-inf"),
            ("12000", true, Kind::Int, "a;12000"),
            ("1.5", true, Kind::Undeclared, "a;\"1,5\""),
            ("1.5", false, Kind::Undeclared, "a;1.5"),
            ("0.004", false, Kind::Text, "a;0.004"),
            ("0.004", true, Kind::Union, "a;0.0040"),
            ("[0.5]", true, Kind::List, "a;[0.5]"),
        ] {
            let cell = Cell { text: text.to_owned(), is_json };
            let row = Row { id: "a".to_owned(), cells: [(String::new(), cell)].into() };
            let column = Field { kind, ..Field::default() };
            assert_eq!(CsvDialect::DecimalComma.row(&row, &[column]), expected);
        }
    }
}
