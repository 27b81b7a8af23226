//! Tells the binary which commit it is built from. For sources without git history, set `RECKON_COMMIT` and `RECKON_COMMIT_DATE`.

use std::path::Path;
use std::process::Command;

const ROOT: &str = "../../..";
/// What the program is built from, as git pathspecs.
const SOURCES: &str = "Cargo.* agent api eventstore raft reconcilers simulations :!*/tests/* :!*/tests.rs :!simulations/benchmarks";

fn main() {
    println!("cargo:rerun-if-env-changed=RECKON_COMMIT");
    // Without the second test, sources that were unpacked inside another repository would get its commit.
    if std::env::var_os("RECKON_COMMIT").is_none()
        && Path::new(ROOT).join(".git").exists()
        && describe().is_none()
    {
        println!("cargo:warning=failed to run git; the program's commit will be unknown");
    }
}

fn describe() -> Option<()> {
    let commit = git("rev-parse HEAD")?;
    let date =
        git("log -1 --no-show-signature --format=%cd --date=format-local:%Y-%m-%dT%H:%M:%SZ")?;
    println!("cargo:rustc-env=RECKON_COMMIT={commit}");
    println!("cargo:rustc-env=RECKON_COMMIT_DATE={date}");
    if !git(&format!(
        "status --porcelain --untracked-files=no -- {SOURCES}"
    ))?
    .is_empty()
    {
        println!("cargo:rustc-env=RECKON_MODIFIED=true");
    }
    let head = git("rev-parse --git-path HEAD --git-path logs/HEAD")?;
    let sources = git(&format!("ls-files -- {SOURCES}"))?;
    let paths = head
        .lines()
        .chain(sources.lines())
        .map(|path| Path::new(ROOT).join(path));
    // Cargo takes a missing file for a changed one.
    for path in paths.filter(|path| path.exists()) {
        println!("cargo:rerun-if-changed={}", path.display());
    }
    Some(())
}

fn git(arguments: &str) -> Option<String> {
    let mut command = Command::new("git");
    command
        .args(["-C", ROOT, "--no-optional-locks"])
        .args(arguments.split(' '));
    let output = command.env("TZ", "UTC").output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}
