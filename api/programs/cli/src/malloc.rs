//! RocksDB allocates from glibc, which keeps the freed blocks of its cache in an arena for each thread.

use std::env;
use std::os::unix::process::CommandExt;
use std::process::Command;

const VARIABLE: &str = "MALLOC_ARENA_MAX";

/// Executes a server or a mirror again with one arena, because glibc reads the setting only at the start. A failure costs only memory.
pub fn limit_arenas() {
    let arguments = Vec::from_iter(env::args_os());
    if let [name, command, ..] = &arguments[..]
        && (command == "server" || command == "mirror")
        && env::var_os(VARIABLE).is_none()
        && let Ok(program) = env::current_exe()
    {
        let error = Command::new(program)
            .arg0(name)
            .args(&arguments[1..])
            .env(VARIABLE, "1")
            .exec();
        eprintln!("warning: failed to restart with {VARIABLE}=1: {error}");
    }
}
