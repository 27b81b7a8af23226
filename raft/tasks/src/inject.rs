//! For tests of whole processes: `RECKON_FAIL_TASKS` names a folder, and a task fails when the file `NAME.panic` or `NAME.end` appears there.
//! The process aborts in marked work whose text contains that of the file `abort`.

use futures::FutureExt;
use futures::future::{BoxFuture, select};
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

pub(crate) fn abort_in(work: &str) {
    let asked = FOLDER
        .as_ref()
        .and_then(|folder| std::fs::read_to_string(folder.join("abort")).ok());
    if asked.is_some_and(|asked| !asked.is_empty() && work.contains(&asked)) {
        std::process::abort();
    }
}
