//! The page for a node's owner. It has no scripts, and loads nothing.

use super::report::{Report, Row};

const TEMPLATE: &str = include_str!("page.html");

pub(super) fn render(report: &Report) -> String {
    let rows: String = report.rows().iter().map(render_row).collect();
    // The escaped values contain no braces, so neither can introduce a placeholder.
    TEMPLATE
        .replace("{node}", &escape(&report.node_id))
        .replace("{rows}", &rows)
}

fn render_row(Row { label, text, share }: &Row) -> String {
    let meter = share.map(|(value, max)| {
        format!(r#"<progress aria-label="{label}" value="{value}" max="{max}"></progress>"#)
    });
    format!(
        "<dt>{label}</dt><dd>{}{}</dd>\n",
        escape(text),
        meter.unwrap_or_default()
    )
}

fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match character {
            '&' | '<' | '>' | '"' | '\'' | '{' => escaped.push_str(&format!("&#{};", u32::from(character))),
            _ => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    #[test]
    fn text_of_the_coordinator_is_no_markup() {
        assert_eq!(super::escape("<b>{rows}&"), "&#60;b&#62;&#123;rows}&#38;");
    }
}
