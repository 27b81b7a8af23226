//! Runs the scripts of `tests/scripts`. No controller runs, and the sandbox only stores objects. `RECKON_UPDATE=1` rewrites the results.
//!
//! | Line | Meaning |
//! |---|---|
//! | `== TITLE` | a new cluster |
//! | `WHO VERB PLURAL/NAME [YAML]` | `create`, `patch`, `status`, `delete`, `terminate` (a deletion that waits for a finalizer), or `find` and `relist` as a mirror does at its start and after a gap. `&` joins several into one event |
//! | `app NAME [YAML]` | a StatefulSet with this patch of its container, a Service, and a ready pod |
//! | `pod NAME STATE` | the app's pod becomes `ready`, `unready`, `crashing`, `oom` or `unstartable`; `new` replaces it, and `gone` removes it |
//! | `tools` | defines the kinds of Argo CD and Flux. A new manager syncs and heals by itself |
//! | `define KIND PLURAL` | a custom kind without a status subresource |
//! | `sync PLURAL/NAME REVISION [PLURAL/NAME…]`, `synced` | a manager begins to sync a revision that has these objects, and ends. Its controller, `sa:argo`, `sa:flux` or `sa:helm`, marks what it writes meanwhile |
//! | `begin WHO helm ACTION VERSION`, `begin WHO kubectl`, `begin WHO undo`, `end` | that user's writes in between are one operation. Helm's release is `shop` |
//! | `as member`, `as mirror` | from now on the caller has rights only in the namespace and none to Secrets' values, or asks a mirror |
//! | `repeat COUNT LINE` | that line so many times, with the count so far for `$n` |
//! | `wait SECONDS` | time passes |
//! | `certificate TIME`, `hide PLURAL` | when TLS Secrets expire, and a resource that the caller may not read |
//! | `why [PLURAL/NAME]` | the diagnosis, or the namespace's. `> TEXT` is the result |
//! | `elsewhere PLURAL/NAME`, `times PLURAL/NAME` | what that diagnosis says of the rest of the cluster, and its revisions |
//!
//! WHO is a user, or `sa:NAME`. `$owner(PLURAL/NAME)` is a controller reference, and `$uid(PLURAL/NAME)` an object's uid.
#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod answers;
mod cluster;
mod managers;
mod memory;
mod operations;

fn check(name: &str) {
    let path = format!("{}/tests/scripts/{name}.txt", env!("CARGO_MANIFEST_DIR"));
    let script = std::fs::read_to_string(&path).unwrap();
    let mut cluster = None;
    let mut result = String::new();
    for line in script.lines().filter(|line| !line.starts_with('>')) {
        println!("{line}");
        result += &format!("{line}\n");
        if line.starts_with("== ") {
            cluster = Some(cluster::Cluster::new());
        } else if !line.is_empty() && !line.starts_with('#') {
            let answer = cluster.as_mut().unwrap().line(line);
            result.extend(answer.iter().map(|it| format!("> {it}\n")));
        }
    }
    if std::env::var("RECKON_UPDATE").is_ok() {
        return std::fs::write(path, result).unwrap();
    }
    for (number, (is, expected)) in (1..).zip(result.lines().zip(script.lines())) {
        assert_eq!(is, expected, "{name}.txt:{number}");
    }
    assert_eq!(result, script);
}

#[test]
fn advice() {
    check("advice");
}

#[test]
fn argo_cd() {
    check("argo_cd");
}

#[test]
fn flux() {
    check("flux");
}

#[test]
fn candidates() {
    check("candidates");
}

#[test]
fn health() {
    check("health");
}

#[test]
fn volumes() {
    check("volumes");
}

#[test]
fn helm_and_kubectl() {
    check("helm_and_kubectl");
}

#[test]
fn replaced_claims() {
    check("replaced_claims");
}

#[test]
fn details() {
    check("details");
}
