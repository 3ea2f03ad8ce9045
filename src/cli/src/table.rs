//! Plain-text tables without borders or colours, for pipes, tickets and screen readers.

use comfy_table::{CellAlignment, Table, presets};

/// Alignment of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Align {
    /// For text.
    Left,
    /// For numbers.
    Right,
}

/// Formats a table with a header. Every row must have as many cells as the header.
pub fn rows(header: &[(&str, Align)], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = plain();
    table.set_header(header.iter().map(|(title, _)| *title));
    table.add_rows(rows);
    for (column, (_, align)) in table.column_iter_mut().zip(header) {
        column.set_cell_alignment(match align {
            Align::Left => CellAlignment::Left,
            Align::Right => CellAlignment::Right,
        });
    }
    finish(&table)
}

/// Formats names and values, one pair per line.
pub fn fields(fields: impl IntoIterator<Item = (&'static str, String)>) -> String {
    headerless(
        fields
            .into_iter()
            .map(|(name, value)| vec![name.to_owned(), value]),
    )
}

/// Formats a table without a header.
pub fn headerless(rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = plain();
    table.add_rows(rows);
    finish(&table)
}

fn plain() -> Table {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING);
    table
}

fn finish(table: &Table) -> String {
    let mut text = String::new();
    for line in table.lines() {
        text.push_str(line.trim_end());
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{Align, fields, rows};

    #[test]
    fn columns_are_aligned_without_trailing_spaces() {
        let header = [
            ("NODE", Align::Left),
            ("CHUNKS", Align::Right),
            ("ADDRESS", Align::Left),
        ];
        let table = rows(
            &header,
            [
                vec!["node-1".to_owned(), "7".to_owned(), "a:1".to_owned()],
                vec!["n2".to_owned(), "12345678".to_owned(), String::new()],
            ],
        );
        assert_eq!(
            table,
            concat!(
                " NODE      CHUNKS  ADDRESS\n",
                " node-1         7  a:1\n",
                " n2      12345678\n"
            )
        );
    }

    #[test]
    fn empty_table_consists_of_its_header() {
        assert_eq!(
            rows(&[("NODE", Align::Left), ("STATUS", Align::Left)], []),
            " NODE  STATUS\n"
        );
    }

    #[test]
    fn long_values_are_not_truncated_or_wrapped() {
        let long = "x".repeat(500);
        assert_eq!(fields([("Name", long.clone())]), format!(" Name  {long}\n"));
    }
}
