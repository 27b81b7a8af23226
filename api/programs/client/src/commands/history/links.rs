//! The lines below a table's rows that lead to the manager of Argo CD or Flux, and on to a commit or a person.
//!
//! They are neither shortened nor wrapped, so that their `git log` command can be copied.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Change;

use crate::output::escape;

/// For each row, the text that follows it. Neighbouring rows with the same links share one text, after the last of them.
pub(super) fn lines(rows: &[Vec<&Change>]) -> Vec<String> {
    let mut lines = Vec::new();
    for run in rows.chunk_by(|one, next| texts(one) == texts(next)) {
        lines.resize(lines.len() + run.len() - 1, String::new());
        lines.push(of_run(run));
    }
    lines
}

fn texts<'a>(row: &[&'a Change]) -> BTreeSet<&'a str> {
    let links = row.iter().filter_map(|change| change.managed.as_ref());
    links.map(|link| link.text.as_str()).collect()
}

fn of_run(run: &[Vec<&Change>]) -> String {
    let mut revisions = BTreeMap::<&str, BTreeSet<u64>>::new();
    for change in run.iter().flatten() {
        if let Some(link) = &change.managed {
            let linked = revisions.entry(&link.text).or_default();
            linked.insert(change.event.revision);
        }
    }

    let line = |(text, revisions): (&str, BTreeSet<u64>)| {
        let first = revisions.first()?;
        let range = match revisions.last().filter(|last| *last != first) {
            Some(last) => format!("{first} to {last}"),
            None => first.to_string(),
        };
        Some(format!("    {range}: {}\n", escape(text)))
    };
    revisions.into_iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_run_of_rows_shares_one_escaped_line() {
        let change = |revision: u64, text: Option<&str>| -> Change {
            let managed = text.map(|text| json!({"text": text}));
            crate::commands::message(json!({"revision": revision, "managed": managed}))
        };
        let changes = [
            change(1, Some("a")),
            change(3, Some("a")),
            change(4, None),
            change(5, Some("a")),
            change(6, Some("b\x1b[2K\n")),
        ];

        let rows = Vec::from_iter(changes.iter().map(|it| vec![it]));
        let expected = [
            "",
            "    1 to 3: a\n",
            "",
            "    5: a\n",
            "    6: b\\x1b[2K\\n\n",
        ];
        assert_eq!(lines(&rows), expected);
    }
}
