//! Hot code is compiled in its own package, and so with that package's `opt-level`.
//!
//! rustc compiles an `async` method, and all the generic code below it, in the package that finally awaits it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A part of some functions' names, and the one library that may define them.
const OWNERS: [(&str, &str); 6] = [
    ("openraft::core::raft_core::RaftCore", "raft"),
    ("Replica>::start_unboxed::{closure#0}", "replica"),
    ("Replica>::propose_unboxed::{closure#0}", "replica"),
    ("replica::membership::reconcile::", "replica"),
    ("listener::Listener>::serve::{closure#0}", "server"),
    ("hyper::proto::h2::server::Serving", "server"),
];
const LIBRARIES: [&str; 5] = ["raft", "replica", "apiserver", "server", "simulations"];

/// The newest build of a library. Cargo writes each build, this test's too, to `build/PACKAGE/HASH/out`.
fn archive(library: &str) -> PathBuf {
    let program = std::env::current_exe().unwrap();
    let packages = program.ancestors().nth(4).unwrap();
    let units = fs::read_dir(packages.join(format!("reckon-{library}"))).unwrap();
    let outputs = units.flat_map(|unit| fs::read_dir(unit.unwrap().path().join("out")));
    let files = outputs.flatten().flatten();
    let builds = files.filter(|file| {
        let name = file.file_name().into_string().unwrap();
        name.starts_with(&format!("lib{library}-")) && name.ends_with(".rlib")
    });
    let newest = builds.max_by_key(|file| file.metadata().unwrap().modified().unwrap());
    newest.unwrap().path()
}

fn defined_symbols(archive: &Path) -> String {
    let mut nm = Command::new("nm");
    nm.args(["--defined-only", "--demangle", "--no-sort"]);
    String::from_utf8(nm.arg(archive).output().unwrap().stdout).unwrap()
}

#[test]
fn hot_functions_are_defined_only_in_their_own_package() {
    let mut found = BTreeSet::new();
    for library in LIBRARIES {
        let symbols = defined_symbols(&archive(library));
        let defined = OWNERS.iter().filter(|(part, _)| symbols.contains(part));
        found.extend(defined.map(|(part, _)| (*part, library)));
    }
    assert_eq!(found, BTreeSet::from(OWNERS));
}
