//! Reads the rows of a table in CSV or JSON Lines. Each error names its line, and its column if it has one.

use std::collections::BTreeMap;

use csv::{ReaderBuilder, StringRecord};
use fogfun_core::admin::objects::{Class, Field, FieldTexts, Kind};
use fogfun_core::value::json::JSON_TYPENAME;
use serde_json::value::RawValue;

use super::ID;
use super::cells::{DecimalMark, decimals_of, id_of, is_number, text_of};

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Row {
    pub(super) line: usize,
    pub(super) id: String,
    pub(super) values: FieldTexts,
}

pub(super) type Rows<'a> = Box<dyn Iterator<Item = Result<Row, String>> + 'a>;

/// Parses `text` as CSV or as JSON Lines. Empty rows are skipped.
pub(super) fn rows<'a>(text: &'a str, class: &'a Class) -> Result<Rows<'a>, String> {
    if is_csv(text) {
        return csv_rows(text, class);
    }
    let lines = text.lines().zip(1..).filter(|(json, _)| !json.trim().is_empty());
    Ok(Box::new(lines.map(|(json, line)| json_row(json, line, class))))
}

pub(super) fn is_csv(text: &str) -> bool {
    !text.trim_start().starts_with('{')
}

/// If the header has a blank after each separator, as in `id, name`, removes that blank from all rows. An
/// export never has such a header, so its texts keep their leading blanks.
pub(super) fn without_typed_blanks(text: String) -> String {
    let separator = match HeaderRow::find(&text) {
        Some(header) if is_csv(&text) && header.has_typed_blanks() => char::from(header.separator),
        _ => return text,
    };

    let mut result = String::with_capacity(text.len());
    let mut is_quoted = false;
    // A quote opens a cell only at the cell's start. It also reopens one that has just closed, as in `""`.
    let mut may_open = true;
    let mut letters = text.chars().peekable();
    while let Some(letter) = letters.next() {
        result.push(letter);
        if is_quoted {
            is_quoted = letter != '"';
        } else if letter == '"' {
            is_quoted = may_open;
        } else if letter == separator {
            letters.next_if_eq(&' ');
            may_open = true;
        } else {
            may_open = matches!(letter, '\r' | '\n');
        }
    }
    result
}

struct HeaderRow {
    line: usize,
    /// The number of rows before the header.
    title_rows: usize,
    names: StringRecord,
    separator: u8,
    /// The decimal mark that the separator implies.
    decimals: DecimalMark,
}

impl HeaderRow {
    fn find(text: &str) -> Option<Self> {
        let is_header = |record: &StringRecord| record.len() > 1 && record.iter().any(is_id);
        let with_header = |(separator, decimals)| {
            let mut records = records(text, separator).take(TITLE_ROWS_MAX).enumerate();
            let (title_rows, (line, names)) = records.find(|(_, (_, record))| is_header(record))?;
            Some(Self { line, title_rows, names, separator, decimals })
        };
        let separators =
            [(b',', DecimalMark::Point), (b';', DecimalMark::Comma), (b'\t', DecimalMark::Unknown)];
        // With a wrong separator, a later row whose text contains `,id,` looks like a header too.
        separators.into_iter().filter_map(with_header).min_by_key(|header| header.line)
    }

    fn has_typed_blanks(&self) -> bool {
        self.names.iter().skip(1).all(|name| name.is_empty() || name.starts_with(' '))
    }
}

fn csv_rows<'a>(text: &'a str, class: &'a Class) -> Result<Rows<'a>, String> {
    let Some(HeaderRow { line, title_rows, names, separator, decimals }) = HeaderRow::find(text) else {
        return Err(format!(
            "found no header row: it needs a column `{ID}`, and at least one of {}",
            names_of(class)
        ));
    };
    let columns = columns_of(&names, class).map_err(|error| format!("line {line}: {error}"))?;
    let body = move || records(text, separator).skip(title_rows + 1);
    let numbers = NumberFormat::detect(body(), &columns, decimals);
    let filled = body().filter(|(_, record)| record.iter().any(|cell| !cell.trim().is_empty()));
    Ok(Box::new(filled.map(move |(line, record)| {
        if has_unclosed_quote(text, &record) {
            return Err(format!(
                "line {line}: a quote is not closed, so the following lines would become part of one cell. \
                 Close it, and write a quote inside a cell as `\"\"`"
            ));
        }
        csv_row(line, &record, &columns, &numbers)
    })))
}

/// Says how to read a number such as `1.250`. The column separator implies a decimal mark, but a spreadsheet
/// can save decimal commas with any separator.
struct NumberFormat {
    decimals: DecimalMark,
    /// The line and the text of the first number that has the other mark. `decimals` is unknown then.
    contradiction: Option<(usize, String)>,
}

impl NumberFormat {
    fn detect(
        mut records: impl Iterator<Item = (usize, StringRecord)>,
        columns: &[Column<'_>],
        implied: DecimalMark,
    ) -> Self {
        let other = match implied {
            DecimalMark::Point => DecimalMark::Comma,
            DecimalMark::Comma => DecimalMark::Point,
            DecimalMark::Unknown => return Self { decimals: implied, contradiction: None },
        };
        let contradicts = |(column, cell): &(&Column<'_>, &str)| {
            matches!(column, Column::Field(field) if is_number(&field.kind)) && decimals_of(cell) == other
        };
        let contradiction = records.find_map(|(line, record)| {
            let (_, cell) = columns.iter().zip(&record).find(contradicts)?;
            Some((line, cell.to_owned()))
        });
        let decimals = if contradiction.is_some() { DecimalMark::Unknown } else { implied };
        Self { decimals, contradiction }
    }

    fn text_of(&self, cell: &str, kind: &Kind) -> Result<Option<String>, String> {
        text_of(cell, kind, self.decimals).map_err(|error| match &self.contradiction {
            Some((line, number)) if is_number(kind) => {
                let separators =
                    if decimals_of(number) == DecimalMark::Comma { "semicolons" } else { "commas" };
                format!("{error}. Or save the table with {separators} between its cells, because line {line} has `{number}`")
            }
            _ => error,
        })
    }
}

/// Whether a cell spans several lines although `text` does not have it between two quotes. The CSV reader
/// accepts that, and reads on to the next quote or to the end of the file.
fn has_unclosed_quote(text: &str, record: &StringRecord) -> bool {
    let rest = &text[start_of(record).unwrap_or_default()..];
    let is_quoted = |cell: &str| rest.contains(&format!("\"{}\"", cell.replace('"', "\"\"")));
    record.iter().any(|cell| cell.contains(['\r', '\n']) && !is_quoted(cell))
}

/// The byte at which the CSV reader began to read the record.
fn start_of(record: &StringRecord) -> Option<usize> {
    usize::try_from(record.position()?.byte()).ok()
}

/// Returns each record with the line on which it begins.
fn records(text: &str, separator: u8) -> impl Iterator<Item = (usize, StringRecord)> {
    let reader = ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let (mut line, mut counted) = (1, 0);
    // `flatten` drops no record, because a string in memory has neither I/O errors nor invalid UTF-8.
    reader.into_records().flatten().map(move |record| {
        // The CSV reader reports the position before any empty lines that it skipped, so they are added here.
        let at = start_of(&record).unwrap_or(counted);
        let begin = text.len() - text[at..].trim_start_matches(['\r', '\n']).len();
        line += text[counted..begin].matches('\n').count();
        counted = begin;
        (line, record)
    })
}

enum Column<'a> {
    Id,
    Field(&'a Field),
    Unnamed,
}

fn columns_of<'a>(header: &StringRecord, class: &'a Class) -> Result<Vec<Column<'a>>, String> {
    let mut columns = Vec::new();
    let mut seen = Vec::new();
    for name in header.iter().map(str::trim) {
        let (column, state) = match name {
            "" => {
                columns.push(Column::Unnamed);
                continue;
            }
            _ if is_id(name) => (Column::Id, None),
            _ => field_of(name, class).map(|field| (Column::Field(field), Some(&field.state)))?,
        };
        if seen.contains(&state) {
            return Err(format!("the column `{name}` appears twice"));
        }
        seen.push(state);
        columns.push(column);
    }
    Ok(columns)
}

fn csv_row(
    line: usize,
    record: &StringRecord,
    columns: &[Column<'_>],
    numbers: &NumberFormat,
) -> Result<Row, String> {
    let mut row = Row { line, id: String::new(), values: FieldTexts::new() };
    for (position, cell) in record.iter().enumerate() {
        match columns.get(position).unwrap_or(&Column::Unnamed) {
            Column::Id => id_of(cell).map_err(|error| at(line, ID, &error))?.clone_into(&mut row.id),
            Column::Field(field) => {
                let text =
                    numbers.text_of(cell, &field.kind).map_err(|error| at(line, &field.name, &error))?;
                row.values.extend(text.map(|text| (field.state.clone(), Some(text))));
            }
            Column::Unnamed if cell.trim().is_empty() => {}
            Column::Unnamed => {
                return Err(format!(
                    "line {line}: `{cell}` is in column {}, which has no name. If a cell contains the \
                     separator, put it in quotes",
                    position + 1
                ));
            }
        }
    }
    Ok(row)
}

fn json_row(json: &str, line: usize, class: &Class) -> Result<Row, String> {
    let object: BTreeMap<String, &RawValue> = serde_json::from_str(json)
        .map_err(|error| format!("line {line}: expected one JSON object: {error}"))?;
    let mut row = Row { line, id: String::new(), values: FieldTexts::new() };
    for (name, value) in object {
        let unquoted = || serde_json::from_str(value.get()).unwrap_or_else(|_| value.get().to_owned());
        if is_id(&name) {
            row.id = if value.get() == "null" { String::new() } else { unquoted() };
            continue;
        }
        let field = field_of(&name, class).map_err(|error| format!("line {line}: {error}"))?;
        let text = if field.typename == JSON_TYPENAME { value.get().to_owned() } else { unquoted() };
        row.values.insert(field.state.clone(), (value.get() != "null").then_some(text));
    }
    Ok(row)
}

fn is_id(name: &str) -> bool {
    name.trim().eq_ignore_ascii_case(ID)
}

/// Finds the field for a column name. Ignores letter case, and accepts a space for an underscore.
fn field_of<'a>(name: &str, class: &'a Class) -> Result<&'a Field, String> {
    let plain = name.to_lowercase().replace(' ', "_");
    let by_name = class.fields.iter().find(|field| field.name == name);
    let alike = || class.fields.iter().find(|field| field.name.to_lowercase() == plain);
    by_name.or_else(alike).or_else(|| class.field(name)).ok_or_else(|| {
        format!("the column `{name}` is not a field: remove it, or rename it to one of {}", names_of(class))
    })
}

pub(in crate::cli) fn names_of(class: &Class) -> String {
    class.fields.iter().map(|field| format!("`{}`", field.name)).collect::<Vec<_>>().join(", ")
}

pub(super) fn at(line: usize, column: &str, error: &str) -> String {
    format!("line {line}, column `{column}`: {error}")
}

/// The rows that may come before the header.
const TITLE_ROWS_MAX: usize = 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<String>, String> {
        let field = |name: &str, kind: Kind| Field {
            name: name.into(),
            state: name.into(),
            kind,
            ..Field::default()
        };
        let class = Class {
            fields: vec![field("tariff", Kind::Decimal), field("street_name", Kind::Text)],
            ..Class::default()
        };
        let shown = |row: Row| {
            format!("{} {} {:?}", row.line, row.id, row.values.into_values().flatten().collect::<Vec<_>>())
        };
        let text = without_typed_blanks(text.to_owned());
        rows(&text, &class)?.map(|row| row.map(shown)).collect()
    }

    #[test]
    fn a_table_is_read_as_a_spreadsheet_saves_it() {
        let text =
            "Tariffs, 2027;;\r\n\r\nID;Tariff;Street name;\r\n007;0,35;\"a;\nb\";\r\n;;;\r\n\r\n8;;x\r\n";
        assert_eq!(read(text).unwrap(), [r#"4 007 ["a;\nb", "0.35"]"#, r#"8 8 ["x"]"#]);
        assert_eq!(read("id\ttariff\n1\t0.5").unwrap(), [r#"2 1 ["0.5"]"#]);
        assert_eq!(read("id,street_name\n1,\"a\r\n\"\"b\"\"\"").unwrap(), [r#"2 1 ["a\r\n\"b\""]"#]);
    }

    #[test]
    fn rows_lose_the_blank_that_the_header_has_after_each_separator() {
        for (text, values) in [
            ("id, street_name, tariff\n1, Hall, 2", r#"["Hall", "2"]"#),
            ("id; street_name;\n1; a, b;", r#"["a, b"]"#),
            ("id, street_name, tariff\n1, , 2", r#"["2"]"#),
            ("id, street_name\n1, \" a\"\", b\"", r#"[" a\", b"]"#),
            ("id, street_name\n1,\" a\"", r#"[" a"]"#),
            ("id,street_name\n1, Hall", r#"[" Hall"]"#),
            ("id, street_name,tariff\n1, Hall,2", r#"[" Hall", "2"]"#),
        ] {
            assert_eq!(read(text).unwrap(), [format!("2 1 {values}")], "{text}");
        }
        assert_eq!(read("id, street_name\n1, 5\" pipe\n2, b").unwrap()[1], r#"3 2 ["b"]"#);
    }

    #[test]
    fn a_text_is_neither_a_header_nor_a_sign_of_the_decimal_mark() {
        assert_eq!(read("id;street_name\n1;\"a,id,b\"").unwrap(), [r#"2 1 ["a,id,b"]"#]);
        assert_eq!(read("id,tariff,street_name\n1,1.250,\"0,35\"").unwrap(), [r#"2 1 ["0,35", "1.250"]"#]);
    }

    #[test]
    fn unambiguous_numbers_may_mix_their_decimal_marks() {
        assert_eq!(read("id,tariff\n1,0.004\n2,\"0,35\"").unwrap(), [r#"2 1 ["0.004"]"#, r#"3 2 ["0.35"]"#]);
    }

    #[test]
    fn a_number_with_the_other_decimal_mark_makes_any_row_ambiguous() {
        for (text, other, separators) in [
            ("id,tariff\n1,1.250\n2,\"0,35\"", "0,35", "semicolons"),
            ("id;tariff\n1;1,250\n2;0.35", "0.35", "commas"),
        ] {
            let error = read(text).unwrap_err();
            assert!(
                error.starts_with("line 2, column `tariff`") && error.contains("is ambiguous"),
                "{error}"
            );
            let remedy = format!("with {separators} between its cells, because line 3 has `{other}`");
            assert!(error.ends_with(&remedy), "{error}");
        }
    }

    #[test]
    fn json_lines_keep_every_digit() {
        let text = "\n{\"id\": 7, \"tariff\": 0.10000000000000000001, \"street_name\": null}\n";
        assert_eq!(read(text).unwrap(), [r#"2 7 ["0.10000000000000000001"]"#]);
    }

    #[test]
    fn a_mistake_is_named_with_its_place() {
        for (text, expected) in [
            ("meter,tariff\n1,2", "found no header row"),
            ("id,tarif\n1,2", "line 1: the column `tarif` is not a field"),
            ("id,tariff,Tariff\n1,2,3", "line 1: the column `Tariff` appears twice"),
            ("id,tariff\n1,0,35", "line 2: `35` is in column 3"),
            ("id;tariff\n1;2\n2;1.500", "line 3, column `tariff`: `1.500` is ambiguous"),
            ("id,street_name\n1,\"Main St\n2,b\n", "line 2: a quote is not closed"),
            ("id,street_name\n1,a\n2,\"Main St\n3,\"b\"\n4,c", "line 3: a quote is not closed"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
