//! Reads a variable from an env file in an emptyDir volume (`fileKeyRef`, KEP-3721). A container wrote the file, so it may be anything.

use std::fs;
use std::io::{ErrorKind, Read};
use std::os::fd::AsRawFd;

use types::pod::{FileKeyRef, Pod};

use super::sub_path::{IfMissing, open_inside};
use super::{PodDirs, VolumeError, at};

const MAX_FILE_BYTES: u64 = 1 << 20;
const BLANKS: [char; 2] = [' ', '\t'];

/// `None`: the variable is optional, and it or its file is missing. An empty value counts as missing.
pub fn env_file_value(
    dirs: &PodDirs,
    pod: &Pod,
    wanted: &FileKeyRef,
) -> Result<Option<String>, VolumeError> {
    let (name, path, key) = (&wanted.volume_name, &wanted.path, &wanted.key);
    let mut volumes = pod.spec.volumes.iter();
    if !volumes.any(|volume| volume.name == *name && volume.empty_dir.is_some()) {
        let why = format!("cannot find the volume {name:?} referenced by FileKeyRef");
        return Err(VolumeError::Invalid(why));
    }
    let text = match read(dirs, wanted) {
        Err(VolumeError::Io { error, .. })
            if wanted.optional && error.kind() == ErrorKind::NotFound =>
        {
            return Ok(None);
        }
        other => other?,
    };
    match find(&text, key) {
        Ok(value) if !value.is_empty() => Ok(Some(value.to_owned())),
        Ok(_) if wanted.optional => Ok(None),
        Ok(_) => Err(VolumeError::Invalid(format!(
            "environment variable key {key:?} not found in file {path:?}"
        ))),
        Err((line, why)) => Err(VolumeError::Invalid(format!(
            "couldn't parse env file {path:?}: line {line}: {why}"
        ))),
    }
}

fn read(dirs: &PodDirs, wanted: &FileKeyRef) -> Result<String, VolumeError> {
    let volume = dirs.volume(&wanted.volume_name);
    let path = volume.join(&wanted.path);
    let handle = fs::File::from(open_inside(&volume, &wanted.path, IfMissing::Fail)?);
    // Checked before it is opened for reading, because a FIFO would block and a device would be the host's.
    let metadata = handle.metadata().map_err(at(&path))?;
    if !metadata.is_file() || metadata.len() > MAX_FILE_BYTES {
        return Err(VolumeError::Invalid(format!(
            "env file {:?} must be a regular file of at most {MAX_FILE_BYTES} bytes",
            wanted.path
        )));
    }
    let mut bytes = Vec::new();
    fs::File::open(format!("/proc/self/fd/{}", handle.as_raw_fd()))
        .and_then(|file| file.take(MAX_FILE_BYTES).read_to_end(&mut bytes))
        .map_err(at(&path))?;
    Ok(String::from_utf8_lossy(&bytes).replace("\r\n", "\n"))
}

/// The first value of `key` in lines of the form `KEY='value'`, or the empty string. A value may span lines. An error has its line.
fn find<'a>(text: &'a str, key: &str) -> Result<&'a str, (usize, &'static str)> {
    let split_line = |text: &'a str| text.split_once('\n').unwrap_or((text, ""));
    let mut rest = text;
    while !rest.is_empty() {
        rest = rest.trim_start_matches(BLANKS);
        let before = &text[..text.len() - rest.len()];
        let refuse = |why| Err((before.matches('\n').count() + 1, why));
        let (line, next) = split_line(rest);
        if line.is_empty() || line.starts_with('#') {
            rest = next;
            continue;
        }
        let Some((name, written)) = line.split_once('=') else {
            return refuse("missing '='");
        };
        if name.is_empty() || name.ends_with(BLANKS) {
            return refuse("a name must stand directly before '='");
        }
        // As in a shell, a blank after the sign assigns nothing.
        let (value, next) = if written.starts_with(BLANKS) {
            ("", next)
        } else {
            let quoted = rest[name.len() + 1..].strip_prefix('\'');
            let Some((value, after)) = quoted.and_then(|it| it.split_once('\'')) else {
                return refuse("the value must be enclosed in single quotes");
            };
            let (trailing, next) = split_line(after);
            let trailing = trailing.trim_start_matches(BLANKS);
            if !trailing.is_empty() && !trailing.starts_with('#') {
                return refuse("unexpected text after the closing quote");
            }
            (value, next)
        };
        if name == key {
            return Ok(value);
        }
        rest = next;
    }
    Ok("")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn the_format() {
        for (text, expected) in [
            ("# K='no'\n\n  K='a $B \\n' # note\nK='b'", Ok("a $B \\n")),
            ("A='x\nK=1'\nK='1\n2'", Ok("1\n2")),
            ("A= 'x\nK='1'\nbroken", Ok("1")),
            ("K= '1'", Ok("")),
            ("A='1'\n", Ok("")),
            ("A='1\n2'\nK=1", Err(3)),
            ("K ='1'", Err(1)),
            ("='1'", Err(1)),
            ("K='1", Err(1)),
            ("K='1'2", Err(1)),
            ("\nK", Err(2)),
        ] {
            assert_eq!(find(text, "K").map_err(|it| it.0), expected, "{text:?}");
        }
    }

    #[test]
    fn only_a_regular_file_of_the_volume_is_read() {
        let root = tempfile::tempdir().unwrap();
        let dirs = PodDirs::new(root.path(), "u");
        let (volume, outside) = (dirs.volume("v"), root.path().join("outside"));
        fs::create_dir_all(&volume).unwrap();
        fs::write(volume.join("env"), "K='1'\r\n").unwrap();
        fs::write(&outside, "K='2'").unwrap();
        std::os::unix::fs::symlink(&outside, volume.join("link")).unwrap();
        nix::unistd::mkfifo(&volume.join("fifo"), nix::sys::stat::Mode::S_IRWXU).unwrap();
        let pod = json!({"spec": {"volumes": [{"name": "v", "emptyDir": {}}]}});
        let pod = Pod::parse(&pod).unwrap();
        for (volume_name, path, key, optional, expected) in [
            ("v", "env", "K", false, "Some(\"1\")"),
            ("v", "env", "X", true, "None"),
            (
                "v",
                "env",
                "X",
                false,
                "key \"X\" not found in file \"env\"",
            ),
            ("v", "gone", "K", true, "None"),
            ("v", "gone", "K", false, "No such file"),
            ("v", "link", "K", true, "outside its volume"),
            ("v", "fifo", "K", true, "must be a regular file"),
            ("w", "env", "K", true, "cannot find the volume"),
        ] {
            let wanted = FileKeyRef {
                volume_name: volume_name.to_owned(),
                path: path.to_owned(),
                key: key.to_owned(),
                optional,
            };
            let found = env_file_value(&dirs, &pod, &wanted);
            let found = found.map_or_else(|error| error.to_string(), |it| format!("{it:?}"));
            assert!(found.contains(expected), "{wanted:?}: {found}");
        }
        assert!(!volume.join("gone").exists());
    }
}
