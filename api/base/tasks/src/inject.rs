//! For tests of whole processes: `RECKON_FAIL_TASKS` names a folder, and a task fails when the file `NAME.panic` or `NAME.end` appears there.
//! Marked work aborts the process if its text contains that of the file `abort`, and hangs while it contains that of `hang`. The file
//! `panic` does the same for [`panic_in`].

use futures::FutureExt;
use futures::future::{BoxFuture, select};
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

static FOLDER: LazyLock<Option<PathBuf>> =
    LazyLock::new(|| std::env::var_os("RECKON_FAIL_TASKS").map(PathBuf::from));

pub(crate) fn into(name: &'static str, task: BoxFuture<'static, ()>) -> BoxFuture<'static, ()> {
    let Some(folder) = &*FOLDER else {
        return task;
    };
    // The file is removed, so that the restarted process does not fail again.
    let is_asked = move |how| std::fs::remove_file(folder.join(format!("{name}.{how}"))).is_ok();
    let fault = async move {
        while !is_asked("end") {
            assert!(!is_asked("panic"), "injected panic");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    select(task, fault.boxed()).map(drop).boxed()
}

fn asked(file: &str) -> Option<String> {
    let asked = std::fs::read_to_string(FOLDER.as_ref()?.join(file)).ok();
    asked.filter(|asked| !asked.is_empty())
}

pub(crate) fn abort_in(work: &str) {
    if asked("abort").is_some_and(|asked| work.contains(&asked)) {
        std::process::abort();
    }
}

pub fn hang_in(work: impl Display) {
    while asked("hang").is_some_and(|asked| work.to_string().contains(&asked)) {
        std::thread::sleep(POLL_INTERVAL);
    }
}

pub fn panic_in(mut work: impl Iterator<Item = impl Display>) {
    assert!(
        !asked("panic").is_some_and(|asked| work.any(|it| it.to_string().contains(&asked))),
        "injected panic"
    );
}
