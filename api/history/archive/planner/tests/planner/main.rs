//! Runs the scripts of `tests/scripts`. After `at`, `done` and `fail`, the result lists the actions that start. `RECKON_UPDATE=1` rewrites the results.
//!
//! | Line | Meaning |
//! |---|---|
//! | `== TITLE` | a new leader with an empty archive, at second 0 |
//! | `lanes LANE…` | the lanes that the script drives. The ownership is renewed unseen unless it is one of them |
//! | `files NAME:BYTES…` | event files in the store. `3..6` is the files 3 to 5, and `3-5` one merged file |
//! | `base REVISION@SECONDS:BYTES` | a base in the store, with its time |
//! | `set KEY=VALUE…` | an input; `none` clears it |
//! | `step REVISION SECONDS` | a step of the cluster's clock |
//! | `at SECONDS` | time passes |
//! | `done TASK [RESULT]`, `fail TASK` | a running action ends |
//! | `> TEXT` | the result of the line before |
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod merges;
mod model;

fn check(name: &str) {
    let path = format!("{}/tests/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let script = std::fs::read_to_string(&path).unwrap();
    let mut model = model::Model::default();
    let mut result = String::new();
    for line in script.lines().filter(|line| !line.starts_with('>')) {
        result += &format!("{line}\n");
        if line.starts_with("== ") {
            model = model::Model::default();
        } else if !line.is_empty() && !line.starts_with('#') {
            result.extend(model.line(line).iter().map(|it| format!("> {it}\n")));
        }
    }
    if std::env::var("RECKON_UPDATE").is_ok() {
        return std::fs::write(path, result).unwrap();
    }
    for (number, (is, expected)) in (1..).zip(result.split('\n').zip(script.split('\n'))) {
        assert_eq!(is, expected, "{name}.txt:{number}");
    }
    assert_eq!(result, script);
}

macro_rules! scripts {
    ($($name:ident),*) => {$(
        #[test]
        fn $name() {
            check(stringify!($name));
        }
    )*};
}

scripts!(uploads, merging, listings, bases, expiry, repairs, checks);
