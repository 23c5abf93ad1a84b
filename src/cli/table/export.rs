//! Streams the objects of a type as CSV or JSON Lines. It only reads, so it also works on a stopped node.

use std::collections::BTreeSet;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use fogfun_advice::table::{Cell, Row, RowReader, cell_of, default_of};
use fogfun_core::admin::AdminReply;
use fogfun_core::admin::objects::{Class, Field};
use serde_json::Value;

use super::ID;
use super::cells::{guarded, guarded_id};
use crate::cli::arguments::StateExport;
use crate::cli::{Exit, Failure, addresses, ask};

pub(in crate::cli) fn export(arguments: &StateExport) -> Result<Exit, Failure> {
    let class = addresses::class_of(&arguments.data, &arguments.function_type);
    let columns = match &class {
        Some(class) => class.fields.clone(),
        None => states_as_columns(arguments)?,
    };
    let mut out = BufWriter::new(io::stdout().lock());
    let lacks = if arguments.json {
        visit_rows(&arguments.data, &arguments.function_type, class.as_ref(), |row| {
            writeln!(out, "{}", json_of(row, &columns))
        })?
    } else {
        let mut writer = csv::Writer::from_writer(&mut out);
        let names = columns.iter().map(|column| guarded(&column.name));
        written(
            writer.write_record([ID.into()].into_iter().chain(names).map(String::from)).map_err(into_io),
        )?;
        let lacks = visit_rows(&arguments.data, &arguments.function_type, class.as_ref(), |row| {
            writer.write_record(csv_of(row, &columns)).map_err(into_io)
        })?;
        written(writer.flush())?;
        lacks
    };
    written(out.flush())?;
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
) -> Result<ask::Lacks, Failure> {
    let mut lacks = ask::Lacks::default();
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

fn into_io(error: csv::Error) -> io::Error {
    match error.into_kind() {
        csv::ErrorKind::Io(error) => error,
        _ => unreachable!("all rows have the same length"),
    }
}

fn csv_of(row: &Row, columns: &[Field]) -> Vec<String> {
    let cell = |column: &Field| match row.cells.get(&column.state) {
        None => String::new(),
        // An import skips an empty cell. So an empty text is written as an empty cell only if the field's
        // default is empty too.
        Some(cell) if cell.text.is_empty() && default_of(column).is_some_and(|it| cell_of(&it) == *cell) => {
            String::new()
        }
        Some(cell) => guarded(&cell.text).into_owned(),
    };
    [guarded_id(&row.id).into_owned()].into_iter().chain(columns.iter().map(cell)).collect()
}

fn json_of(row: &Row, columns: &[Field]) -> String {
    let pair = |column: &Field| {
        let value = row.cells.get(&column.state).map_or_else(|| "null".to_owned(), Cell::to_json);
        format!(",{}:{value}", Value::from(&*column.name))
    };
    format!("{{\"{ID}\":{}{}}}", Value::from(&*row.id), columns.iter().map(pair).collect::<String>())
}
