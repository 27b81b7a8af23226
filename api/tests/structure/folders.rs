//! No import cycle crosses a folder.
//!
//! The children of each module are the nodes of a graph, a folder standing for all that is in it. Plain files of one folder may import
//! each other; a cycle that includes a folder fails.

use super::module_tree::{ModuleTree, Names};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// For each module, the siblings that it imports, each with one example.
type Graph = BTreeMap<Names, BTreeMap<Names, String>>;

fn sibling_graph(tree: &ModuleTree) -> Graph {
    let mut graph = Graph::new();
    for (user, definer) in tree.edges() {
        let shared = user
            .iter()
            .zip(&definer)
            .take_while(|(left, right)| left == right)
            .count();
        if let (Some(from), Some(to)) = (user.get(..=shared), definer.get(..=shared)) {
            let example = format!("{} uses {}", user.join("::"), definer.join("::"));
            graph
                .entry(from.to_vec())
                .or_default()
                .insert(to.to_vec(), example);
        }
    }
    graph
}

/// The shortest cycle through `start`, as its imports.
fn cycle(graph: &Graph, start: &Names) -> Option<Vec<String>> {
    let mut seen = BTreeSet::new();
    let mut walks = vec![(start, Vec::new())];
    while !walks.is_empty() {
        for (at, walk) in std::mem::take(&mut walks) {
            for (next, example) in graph.get(at).into_iter().flatten() {
                let walk = [&walk[..], std::slice::from_ref(example)].concat();
                if next == start {
                    return Some(walk);
                }
                if seen.insert(next) {
                    walks.push((next, walk));
                }
            }
        }
    }
    None
}

fn cycles(root: &Path) -> Vec<String> {
    let tree = ModuleTree::read(root);
    let graph = sibling_graph(&tree);
    let folders = graph.keys().filter(|name| tree.is_folder(name));
    folders
        .filter_map(|folder| Some(cycle(&graph, folder)?.join("; ")))
        .collect()
}

#[test]
fn no_import_cycle_crosses_a_folder() {
    let (mut found, mut crates) = (Vec::new(), 0);
    for package in super::workspace_packages() {
        for target in package["targets"].as_array().unwrap() {
            if matches!(target["kind"][0].as_str(), Some("lib" | "bin")) {
                let cycles = cycles(Path::new(target["src_path"].as_str().unwrap()));
                found.extend(
                    cycles
                        .iter()
                        .map(|cycle| format!("{}: {cycle}", package["name"])),
                );
                crates += 1;
            }
        }
    }
    assert!(crates > 20, "only {crates} crates were read");
    assert!(found.is_empty(), "import cycles:\n{}", found.join("\n"));
}

/// Stricter than the rule for folders, because this code deletes history.
#[test]
fn the_archive_has_no_import_cycle_at_all() {
    let history = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../history");
    for root in ["archive/src/lib.rs", "archive/planner/src/lib.rs"] {
        let graph = sibling_graph(&ModuleTree::read(&history.join(root)));
        let found = Vec::from_iter(graph.keys().filter_map(|module| cycle(&graph, module)));
        assert!(graph.len() > 5 && found.is_empty(), "{root}: {found:#?}");
    }
}

#[test]
fn finds_cycles_through_paths_and_re_exports() {
    // `file` imports the folder's `inner`; `inner` has one of these lines.
    for (line, is_cycle) in [
        ("", false),
        ("use crate::file::Item;", true),
        ("use crate::Item as Renamed;", true),
        ("use super::super::{other, file::*};", true),
        ("fn f() -> crate::Item { loop {} }", true),
        ("use crate::other::Other;", true),
        ("#[cfg(test)] mod tests { use crate::Item; }", false),
        ("use std::file::Item;", false),
    ] {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("folder")).unwrap();
        for (name, source) in [
            (
                "lib.rs",
                "mod file; mod folder; mod other; pub use file::Item;",
            ),
            (
                "file.rs",
                "use crate::{folder::inner, other::Other}; pub struct Item;",
            ),
            ("other.rs", "use crate::Item; pub struct Other;"),
            ("folder/mod.rs", "pub mod inner;"),
            ("folder/inner.rs", line),
        ] {
            std::fs::write(folder.path().join(name), source).unwrap();
        }
        let cycles = cycles(&folder.path().join("lib.rs"));
        assert_eq!(!cycles.is_empty(), is_cycle, "{line}: {cycles:?}");
    }
}
