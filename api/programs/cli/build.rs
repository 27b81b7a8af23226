//! Tells the binary which commit it is built from. For sources without git history, set `RECKON_COMMIT` and `RECKON_COMMIT_DATE`.
//! Also packs the relocations of a release build.

use std::path::Path;
use std::process::Command;

const ROOT: &str = "../../..";
/// What the program is built from, as git pathspecs.
const SOURCES: &str = "Cargo.* agent api eventstore raft reconcilers simulations :!*/tests/* :!*/tests.rs :!simulations/benchmarks";

/// Saves 5 MB in the file and in each process's memory. It needs glibc 2.36, and a linker that knows it.
const PACK_RELOCATIONS: &str = "-Wl,-z,pack-relative-relocs";

fn main() {
    if can_pack_relocations() == Some(true) {
        println!("cargo:rustc-link-arg-bins={PACK_RELOCATIONS}");
    }
    println!("cargo:rerun-if-env-changed=RECKON_COMMIT");
    // Without the second test, sources that were unpacked inside another repository would get its commit.
    if std::env::var_os("RECKON_COMMIT").is_none()
        && Path::new(ROOT).join(".git").exists()
        && describe().is_none()
    {
        println!("cargo:warning=failed to run git; the program's commit will be unknown");
    }
}

/// Links and runs an empty program.
fn can_pack_relocations() -> Option<bool> {
    let variable = |name| std::env::var(name).ok();
    if variable("PROFILE")? != "release" || variable("HOST") != variable("TARGET") {
        return None;
    }
    let program = Path::new(&variable("OUT_DIR")?).join("probe");
    let source = program.with_extension("rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(variable("RUSTC")?);
    rustc
        .arg(format!("-Clink-arg={PACK_RELOCATIONS}"))
        .arg(source)
        .arg("-o")
        .arg(&program);
    Some(rustc.status().ok()?.success() && Command::new(program).status().ok()?.success())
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
