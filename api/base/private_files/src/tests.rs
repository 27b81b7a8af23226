//! Asks git itself what it would add.

use std::process::Command;

use super::*;

fn git(directory: &Path, line: &str) -> String {
    let output = Command::new("git")
        .args(["-c", "user.name=a", "-c", "user.email=a@example.com"])
        .args(line.split(' '))
        .current_dir(directory)
        .env("GIT_CONFIG_GLOBAL", "/dev/null")
        .output()
        .unwrap();
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn repository() -> tempfile::TempDir {
    let root = tempfile::tempdir().unwrap();
    git(root.path(), "init");
    root
}

fn untracked(directory: &Path) -> Vec<String> {
    let names = git(directory, "ls-files --others --exclude-standard");
    names.lines().map(str::to_owned).collect()
}

fn write(root: &Path, names: &[&str]) {
    for path in names.iter().map(|name| root.join(name)) {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, "").unwrap();
    }
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

fn set_mode(path: &Path, mode: u32) {
    fs::set_permissions(path, Permissions::from_mode(mode)).unwrap();
}

#[test]
fn own_directories_are_private_and_ignored_by_a_later_repository() {
    let root = tempfile::tempdir().unwrap();
    let root = root.path();
    write(root, &["old/key", "notes"]);
    set_mode(&root.join("old"), 0o755);

    own_directory(&root.join("old")).unwrap();
    own_directory(&root.join("new")).unwrap();
    named_directory(&root.join("named"), PRIVATE).unwrap();
    write(root, &["new/key", "named/log/1"]);
    git(root, "init");

    assert_eq!(untracked(root), ["notes"]);
    for name in ["old", "new", "named"] {
        assert_eq!(mode(&root.join(name)), PRIVATE, "{name}");
    }
}

#[test]
fn a_mode_that_the_operator_sets_afterwards_stays() {
    let root = tempfile::tempdir().unwrap();
    own_directory(root.path()).unwrap();
    set_mode(root.path(), 0o750);

    own_directory(root.path()).unwrap();

    assert_eq!(mode(root.path()), 0o750);
}

#[test]
fn only_reckons_entries_are_ignored_in_a_directory_that_existed() {
    let root = repository();
    let (root, shared) = (root.path(), root.path().join("a [b] "));
    write(root, &["log", "mine", ".git/info/exclude"]);
    write(&shared, &[MARKER, "log/1", "k*y", "key", "sub/log"]);
    set_mode(&shared, 0o755);
    let exclude = root.join(".git/info/exclude");
    fs::write(&exclude, "mine").unwrap();

    for _ in 0..2 {
        named_directory(&shared, PRIVATE).unwrap();
        ignore(&shared, ["log"]);
        ignore_file(&shared.join("k*y"));
    }

    let users = ["a [b] /.gitignore", "a [b] /key", "a [b] /sub/log", "log"];
    assert_eq!(untracked(root), users);
    assert_eq!(mode(&shared), 0o755);
    assert_eq!(fs::read(shared.join(MARKER)).unwrap(), b"");
    assert_eq!(fs::read_to_string(exclude).unwrap().lines().count(), 4);
}

#[test]
fn a_users_gitignore_in_an_own_directory_is_not_replaced() {
    let root = repository();
    write(root.path(), &["pki/.gitignore", "pki/ca.key"]);

    own_directory(&root.path().join("pki")).unwrap();

    assert_eq!(untracked(root.path()), [""; 0]);
    assert!(!is_marker(&root.path().join("pki/.gitignore")));
}

#[test]
fn a_file_is_ignored_in_a_linked_work_tree() {
    let root = repository();
    git(root.path(), "commit --allow-empty --message first");
    git(root.path(), "worktree add linked");
    let linked = root.path().join("linked");
    write(&linked, &["recovery.key", "notes"]);

    ignore_file(&linked.join("recovery.key"));

    assert_eq!(untracked(&linked), ["notes"]);
}

#[test]
fn nothing_is_written_outside_a_repository_or_below_an_own_directory() {
    let plain = tempfile::tempdir().unwrap();
    ignore_file(&plain.path().join("key"));
    assert_eq!(fs::read_dir(&plain).unwrap().count(), 0);

    let root = repository();
    let exclude = || fs::read(root.path().join(".git/info/exclude")).ok();
    let before = exclude();
    own_directory(&root.path().join("data")).unwrap();
    ignore_file(&root.path().join("data/key"));
    assert_eq!(exclude(), before);
}
