//! Generates the types of Reckon's own API, bundles `ui/` with npm, and writes `assets.rs`, the table of files to embed.
//!
//! It works on a copy in `OUT_DIR`, because `cargo install` must not change its sources.
//! Without npm it leaves the console out, unless `RECKON_CONSOLE` is `on`. `off` always does.

use flate2::Compression;
use flate2::write::GzEncoder;
use std::error::Error;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const LOCK_FILE: &str = "package-lock.json";
const GENERATOR: &str = "generate-types.mjs";
const OPENAPI: &str = "../../base/protocol/openapi.json";
/// The linter also writes this into the sources, for editors. That copy must cause no rebuild.
const TYPES: &str = "ui/api/types.ts";
/// A copy of the lock file, written once its packages are installed.
const INSTALLED: &str = "node_modules/.installed";
const FILES: [(&str, &str, &str); 4] = [
    ("ui", "index.html", "text/html; charset=utf-8"),
    ("ui", "icon.svg", "image/svg+xml"),
    ("dist", "console.js", "text/javascript; charset=utf-8"),
    ("dist", "console.css", "text/css; charset=utf-8"),
];

fn main() -> ExitCode {
    println!("cargo:rerun-if-changed={LOCK_FILE}");
    println!("cargo:rerun-if-env-changed=RECKON_CONSOLE");
    match build() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("failed to build the web console: {error}");
            eprintln!(
                "It needs Node.js 26 or later, and npm. To build without it, set RECKON_CONSOLE=off."
            );
            ExitCode::FAILURE
        }
    }
}

fn build() -> Result<()> {
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut table = String::new();
    match env::var("RECKON_CONSOLE").unwrap_or_default().as_str() {
        "off" => {}
        "" if Command::new("npm").arg("--version").output().is_err() => println!(
            "cargo:warning=npm was not found, so the web console is left out. To include it, install npm and build with RECKON_CONSOLE=on"
        ),
        "" | "on" => {
            bundle(&out)?;
            for (folder, name, content_type) in FILES {
                table += &asset(&out, folder, name, content_type)?;
            }
        }
        other => return Err(format!("RECKON_CONSOLE must be on or off, not {other:?}").into()),
    }
    println!("cargo:rustc-check-cfg=cfg(without_console)");
    if table.is_empty() {
        println!("cargo:rustc-cfg=without_console");
    }
    // For the test of this script.
    println!(
        "cargo:rustc-env=BUILD_SCRIPT={}",
        env::current_exe()?.display()
    );
    Ok(fs::write(out.join("assets.rs"), format!("&[{table}]"))?)
}

fn bundle(out: &Path) -> Result<()> {
    let lock = fs::read(LOCK_FILE)?;
    copy_source(Path::new("package.json"), &out.join("package.json"))?;
    fs::write(out.join(LOCK_FILE), &lock)?;
    if fs::read(out.join(INSTALLED)).ok().as_ref() != Some(&lock) {
        let install = "ci --omit=dev --ignore-scripts --prefer-offline --no-audit --no-fund";
        npm(out, install)?;
        fs::write(out.join(INSTALLED), &lock)?;
    }
    if out.join("ui").exists() {
        fs::remove_dir_all(out.join("ui"))?;
    }
    copy_folder(Path::new("ui"), &out.join("ui"))?;

    copy_source(Path::new(GENERATOR), &out.join(GENERATOR))?;
    copy_source(Path::new(OPENAPI), &out.join("openapi.json"))?;
    npm(out, "run types -- openapi.json")?;

    npm(out, "run build")
}

fn npm(folder: &Path, arguments: &str) -> Result<()> {
    let mut command = Command::new("npm");
    let output = command.args(arguments.split(' ')).current_dir(folder);
    let output = output
        .output()
        .map_err(|error| format!("failed to run npm: {error}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(format!("'npm {arguments}' failed:\n{said}").into());
    }
    Ok(())
}

fn copy_folder(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let copy = to.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            copy_folder(&entry.path(), &copy)?;
        } else if entry.path() != Path::new(TYPES) {
            copy_source(&entry.path(), &copy)?;
        }
    }
    Ok(())
}

/// Copies a file, and has cargo watch it. A new file matters only once a watched one imports it.
fn copy_source(from: &Path, to: &Path) -> Result<()> {
    println!("cargo:rerun-if-changed={}", from.display());
    fs::copy(from, to)?;
    Ok(())
}

/// Compresses a file, and returns its row of the table.
fn asset(out: &Path, folder: &str, name: &str, content_type: &str) -> Result<String> {
    let content = fs::read(out.join(folder).join(name))?;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
    gzip.write_all(&content)?;
    fs::write(out.join(format!("{name}.gz")), gzip.finish()?)?;
    let mut hasher = DefaultHasher::new();
    content.hash(&mut hasher);
    let version = hasher.finish();
    let embed = |path: String| format!("include_bytes!(concat!(env!(\"OUT_DIR\"), \"/{path}\"))");
    let plain = embed(format!("{folder}/{name}"));
    let gzip = embed(format!("{name}.gz"));
    Ok(format!(
        "Asset {{ name: {name:?}, content_type: {content_type:?}, version: \"{version:x}\", plain: {plain}, gzip: {gzip} }},"
    ))
}
