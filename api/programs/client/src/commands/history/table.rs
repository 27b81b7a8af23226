//! Changes as text that fits the terminal: a table if there is room, otherwise two or more lines per change.
//!
//! The actor is never shortened. Output to a pipe or a file is always a table, whatever its width.

use std::collections::BTreeMap;

use protocol::{Actor, Change, Folded, Received};
use textwrap::{Options, WordSplitter};
use unicode_width::UnicodeWidthStr;

use super::links;
use crate::commands::columns::{WIDE, detail};
use crate::commands::event_text::{actor, intent, mutations};
use crate::output::escape;

const GAP: &str = "   ";
const INDENT: &str = "    ";
/// The width of the INTENT column on a terminal.
const MAX_INTENT: usize = 30;
/// A table needs this much room for its CHANGE column.
const MIN_CHANGE: usize = 30;
/// In a wide table, a longer change pushes only its own row's further columns to the right.
const MAX_WIDE_CHANGE: usize = 80;
const MIN_WIDTH: usize = 20;
/// Lines for a change's object, intent and fields when there is no room for a table.
const MAX_DETAIL_LINES: usize = 3;
/// The columns up to and including ACTOR.
const LEADING_COLUMNS: usize = 3;

#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub enum Scope {
    Object,
    Namespace,
    Cluster,
}

pub struct Table {
    scope: Scope,
    /// None for no limit.
    width: Option<usize>,
    /// The widths of all columns but the last. They only grow, so that followed rows line up.
    columns: Vec<usize>,
    has_header: bool,
    is_wide: bool,
    by_operation: bool,
}

impl Table {
    /// As wide as `$COLUMNS`, or else as the terminal.
    pub fn for_stdout(scope: Scope) -> Self {
        let columns = std::env::var("COLUMNS").ok();
        let width = columns.and_then(|columns| columns.parse().ok());
        let width = width.or_else(|| comfy_table::Table::new().width().map(usize::from));
        Self::new(scope, width.filter(|width| *width > 0))
    }

    /// A wide table shortens nothing.
    pub fn wide(self, is_wide: bool) -> Self {
        Self {
            is_wide,
            width: self.width.filter(|_| !is_wide),
            ..self
        }
    }

    /// Whether the requests of one kubectl command or Helm operation share a row.
    pub fn by_operation(self, by_operation: bool) -> Self {
        Self {
            by_operation,
            ..self
        }
    }

    fn new(scope: Scope, width: Option<usize>) -> Self {
        Self {
            scope,
            width: width.map(|width| width.max(MIN_WIDTH)),
            columns: Vec::new(),
            has_header: false,
            is_wide: false,
            by_operation: false,
        }
    }

    /// The lines for these changes, after the header if they are the first.
    pub fn rows(&mut self, items: &[Received<Change>]) -> String {
        let header = [
            "REVISION",
            "TIME",
            "ACTOR",
            "NAMESPACE",
            "OBJECT",
            "INTENT",
            "CHANGE",
        ];
        let mut header = self.in_scope(header.map(String::from));
        let entries = self.entries(items);
        let links = links::lines(&entries);
        let mut rows: Vec<_> = entries
            .iter()
            .map(|entry| self.in_scope(self.cells(entry)))
            .collect();
        let change_column = header.len() - 1;
        if self.is_wide {
            header.extend(WIDE.map(|column| column.name.to_uppercase()));
            for (row, entry) in rows.iter_mut().zip(&entries) {
                row.extend(WIDE.map(|column| escape(&column.text(entry[0]))));
            }
        }

        self.columns.resize(header.len() - 1, 0);
        for row in rows.iter().chain([&header]) {
            for (column, cell) in self.columns.iter_mut().zip(row) {
                *column = cell.width().max(*column);
            }
        }
        if let Some(change) = self.columns.get_mut(change_column) {
            *change = MAX_WIDE_CHANGE.min(*change);
        }
        if let (Some(_), Some(intent)) = (self.width, self.columns.last_mut()) {
            *intent = MAX_INTENT.min(*intent);
        }
        let used: usize = self.columns.iter().map(|column| column + GAP.len()).sum();
        if let Some(width) = self.width.filter(|width| used + MIN_CHANGE > *width) {
            let rows = rows.iter().zip(&links);
            return rows.map(|(row, link)| stacked(row, width) + link).collect();
        }
        let header = (!self.has_header && !rows.is_empty()).then_some(&header);
        self.has_header |= header.is_some();
        let header = header.map(|header| self.aligned(header));
        let rows = rows.iter().zip(&links);
        let rows = rows.map(|(row, link)| self.aligned(row) + link);
        header.into_iter().chain(rows).collect()
    }

    /// The line that counts folded changes; empty if there are none.
    pub fn folded(&self, folded: Folded) -> String {
        let counts = [
            (folded.status_updates, "status update"),
            (folded.other, "routine change"),
        ];
        let counts = counts.iter().filter(|(count, _)| *count > 0);
        let counts: Vec<String> = counts
            .map(|(count, noun)| format!("{count} {noun}{}", if *count == 1 { "" } else { "s" }))
            .collect();
        if counts.is_empty() {
            return String::new();
        }
        let counts = counts.join(" and ");
        let text = format!("Folded: {counts} by controllers (see --unfold)");
        wrap(&text, self.width.unwrap_or(usize::MAX)).join("\n") + "\n"
    }

    /// One change each, or all changes of a kubectl command or a Helm operation.
    fn entries<'a>(&self, items: &'a [Received<Change>]) -> Vec<Vec<&'a Change>> {
        let groups = self.by_operation && self.scope > Scope::Object && !self.is_wide;
        let mut entries = Vec::<Vec<&Change>>::new();
        let mut positions = BTreeMap::new();
        for item in items {
            let mut position = entries.len();
            if let Some(id) = operation_id(item).filter(|_| groups) {
                position = *positions.entry(id).or_insert(position);
            }
            entries.resize_with(entries.len().max(position + 1), Vec::new);
            entries[position].push(item);
        }
        entries
    }

    /// A row of several changes has the argument that undoes them in the column of the object, which is never shortened.
    fn cells(&self, entry: &[&Change]) -> [String; 7] {
        let first = entry[0];
        let mut row = cells(first, self.is_wide);
        let [.., namespace, object, intent, change] = &mut row;
        if let Some(helm) = &first.operation {
            *intent = escape(&format!(
                "Helm {} {} v{}",
                helm.action, helm.release, helm.version
            ));
        }
        let Some(id) = operation_id(first).filter(|_| entry.len() > 1) else {
            return row;
        };

        let is_record = |item: &&&Change| item.operation.as_ref().is_some_and(|it| it.record);
        let own = entry.iter().filter(|item| !is_record(item));
        let rows = Vec::from_iter(own.map(|item| cells(item, false)));
        let parts = rows
            .iter()
            .map(|[.., object, _, change]| format!("{object} {change}"));
        *change = Vec::from_iter(parts).join("; ");
        *object = escape(&format!("--id {id}"));

        if let Some(helm) = &first.operation {
            *namespace = escape(&helm.namespace);
        } else if let Some(command) = &first.event.command {
            *intent = escape(&command.name);
            if rows.iter().any(|[_, _, _, own, ..]| own != namespace) {
                "(several)".clone_into(namespace);
            }
        }
        row
    }

    fn in_scope(&self, cells: [String; 7]) -> Vec<String> {
        let [revision, time, actor, namespace, object, intent, change] = cells;
        let mut row = vec![revision, time, actor];
        row.extend((self.scope >= Scope::Cluster).then_some(namespace));
        row.extend((self.scope >= Scope::Namespace).then_some(object));
        row.extend([intent, change]);
        row
    }

    fn aligned(&self, row: &[String]) -> String {
        let mut line = String::new();
        for (index, cell) in row.iter().enumerate() {
            let Some(column) = self.columns.get(index) else {
                line += cell;
                break;
            };
            let cell = shorten(cell, if self.is_wide { usize::MAX } else { *column });
            line += &cell;
            line += &" ".repeat(column.saturating_sub(cell.width()));
            line += GAP;
        }
        shorten(line.trim_end(), self.width.unwrap_or(usize::MAX)) + "\n"
    }
}

/// The argument of `reckon undo --id` for the change's operation.
fn operation_id(item: &Change) -> Option<&str> {
    match (&item.operation, &item.event.command) {
        (Some(helm), _) => helm.id.as_deref(),
        (None, command) => command.as_ref().map(|it| it.id.as_str()),
    }
}

/// The revision, time and actor in full, and the rest indented below them.
fn stacked(row: &[String], width: usize) -> String {
    let (leading, details) = row.split_at(LEADING_COLUMNS);
    let details: Vec<&str> = details.iter().map(String::as_str).collect();
    let room = width - INDENT.len();
    let mut details = wrap(details.join(GAP).trim_start(), room);
    if details.len() > MAX_DETAIL_LINES {
        let rest = details.split_off(MAX_DETAIL_LINES - 1).join(" ");
        details.push(shorten(&rest, room));
    }
    let details = details.into_iter().map(|line| INDENT.to_owned() + &line);
    let lines = wrap(&leading.join(GAP), width).into_iter().chain(details);
    lines.map(|line| line + "\n").collect()
}

fn cells(item: &Change, is_wide: bool) -> [String; 7] {
    let object = match (&item.key, &item.kind) {
        (Some(key), _) if key.name.is_empty() => key.resource.clone(),
        (Some(key), Some(Some(kind))) => format!("{}/{}", kind.to_lowercase(), key.name),
        (Some(key), _) => format!("{}/{}", key.resource, key.name),
        (None, _) => String::new(),
    };
    let namespace = item.key.as_ref().map(|key| key.namespace.clone());
    [
        item.event.revision.to_string(),
        // With milliseconds, so that the time names this event when it is pasted into `--at`.
        item.event.when(),
        who(item),
        namespace.unwrap_or_default(),
        object,
        intent(&item.event),
        [vec![change_text(item, is_wide)], mutations(&item.mutations)]
            .concat()
            .join("; "),
    ]
    .map(|cell| escape(&cell))
}

/// An update's changed fields already show what differs in a binding.
fn change_text(item: &Change, is_wide: bool) -> String {
    let text = detail(item, is_wide);
    if item.pruned {
        return format!("{text} (contents pruned)");
    }
    let has_diff = item.diff.as_ref().is_some_and(|diff| !diff.is_empty());
    match item.binding.as_ref().filter(|_| is_wide || !has_diff) {
        Some(binding) if binding.subjects.is_empty() => {
            format!("{text}; {} for nobody", binding.role)
        }
        Some(binding) => format!(
            "{text}; {} for {}",
            binding.role,
            binding.subjects.join(", ")
        ),
        None => text,
    }
}

/// `admin by kubectl`, or `admin via namespace-controller` for a deletion that admin's own led to.
fn who(item: &Change) -> String {
    let Some(deletion) = &item.deleted_by else {
        return actor(&item.event.actor);
    };
    let user = Actor {
        client: None,
        ..deletion.actor.clone()
    };
    match item.event.actor.name.as_str() {
        "" => actor(&user),
        name => format!("{} via {}", actor(&user), crate::output::escape(name)),
    }
}

fn shorten(text: &str, width: usize) -> String {
    if text.width() <= width {
        return text.to_owned();
    }

    let ends = Vec::from_iter(text.char_indices().map(|(index, _)| index));
    let fitting = ends.partition_point(|end| text[..*end].width() < width);
    format!("{}…", &text[..ends[fitting.saturating_sub(1)]])
}

/// Breaks at spaces where it can. A name stays whole at its hyphens, so that it can be copied.
fn wrap(text: &str, width: usize) -> Vec<String> {
    let options = Options::new(width).word_splitter(WordSplitter::NoHyphenation);
    let lines = textwrap::wrap(text, options);
    lines.into_iter().map(String::from).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn items() -> [Received<Change>; 2] {
        let bob =
            json!({"kind": "user", "name": "bob", "impersonator": "admin", "client": "kubectl/v1"});
        let key = json!({"resource": "configmaps", "namespace": "shop", "name": "a"});
        let diff = json!([
            {"path": "metadata.generation", "from": 1, "to": 2},
            {"path": "data.k", "from": "\x1b[2K", "to": "界".repeat(30)},
        ]);
        let deleted_by = json!({"actor": bob, "key": {"resource": "namespaces", "name": "shop"}});
        [
            json!({"revision": 7, "time": "T", "actor": bob, "intent": "Patch", "kind": "ConfigMap", "key": key, "change": "updated", "diff": diff}),
            json!({"revision": 9, "time": "T", "actor": {"kind": "reconciler", "name": "gc"}, "intent": "Collect", "kind": "ConfigMap",
                "key": key, "verb": "delete", "change": "deleted", "deletedBy": deleted_by}),
        ]
        .map(crate::commands::message)
    }

    #[test]
    fn layouts() {
        let table = "\
REVISION   TIME   ACTOR                     OBJECT        INTENT    CHANGE
7          T      admin as bob by kubectl   configmap/a   Patch     data.k: \\x1b[2K → 界界界界界界…
9          T      admin as bob via gc       configmap/a   Collect   deleted with namespaces/shop
";
        let stacked = "\
9   T   admin as bob via gc
    shop   configmap/a   Collect
    deleted with namespaces/shop
";
        let rows =
            |scope, width, items: &[Received<Change>]| Table::new(scope, Some(width)).rows(items);
        assert_eq!(rows(Scope::Namespace, 100, &items()), table);
        assert_eq!(rows(Scope::Cluster, 36, &items()[1..]), stacked);
    }

    #[test]
    fn a_row_has_the_argument_that_undoes_it() {
        let change = |revision: u64, name: &str, id: Option<&str>| -> Received<Change> {
            let operation = json!({"release": "app", "version": 2, "action": "upgrade", "id": id, "record": name == "record"});
            crate::commands::message(json!({
                "revision": revision, "time": "T", "actor": {"kind": "user", "name": "ci"}, "kind": "Secret",
                "key": {"resource": "secrets", "name": name}, "change": "created", "operation": operation,
            }))
        };
        let items = [
            change(1, "record", Some("A")),
            change(2, "a", Some("A")),
            change(3, "b", Some("B")),
            change(4, "c", Some("A")),
            change(5, "d", None),
            change(6, "e", None),
        ];

        let expected = "\
REVISION   TIME   ACTOR   OBJECT     INTENT                CHANGE
1          T      ci      --id A     Helm upgrade app v2   secret/a created; secret/c created
3          T      ci      secret/b   Helm upgrade app v2   created
5          T      ci      secret/d   Helm upgrade app v2   created
6          T      ci      secret/e   Helm upgrade app v2   created
";
        let mut table = Table::new(Scope::Namespace, None).by_operation(true);
        assert_eq!(table.rows(&items), expected);
    }

    #[test]
    fn text_is_cut_and_wrapped_by_its_width_on_a_terminal() {
        for (text, expected) in [
            ("abcde", "abcde"),
            ("abcdef", "abcd…"),
            ("界界界", "界界…"),
            ("a界界界", "a界…"),
            ("✓✓✓✓✓", "✓✓✓✓✓"),
            ("abcde\u{301}", "abcde\u{301}"),
        ] {
            assert_eq!(shorten(text, 5), expected);
        }
        assert_eq!(wrap("of web-server-1", 12), ["of", "web-server-1"]);
        assert_eq!(wrap("界界界", 5), ["界界", "界"]);
    }

    #[test]
    fn every_width_is_kept_and_shows_the_impersonator() {
        for width in MIN_WIDTH..200 {
            let mut table = Table::new(Scope::Cluster, Some(width));
            let folded = Folded {
                status_updates: 12,
                other: 1,
            };
            let text = table.rows(&items()) + &table.folded(folded);
            assert!(text.lines().all(|line| line.width() <= width), "{text}");
            let words = text.split_whitespace().collect::<Vec<_>>().join(" ");
            assert_eq!(words.matches("admin as bob").count(), 2, "{text}");
            assert!(words.contains("12 status updates and 1 routine change by"));
        }
    }
}
