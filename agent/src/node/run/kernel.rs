//! The kubelet's duties towards the kernel: its settings for overcommit and panics, and an Event when the machine runs out of memory.

use std::fs;
use std::io::{ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Arc;
use std::time::Duration;

use crate::pods::worker::NodeContext;

const SETTINGS: [(&str, &str); 6] = [
    ("vm/overcommit_memory", "1"),
    ("vm/panic_on_oom", "0"),
    ("kernel/panic", "10"),
    ("kernel/panic_on_oops", "1"),
    ("kernel/keys/root_maxkeys", "1000000"),
    ("kernel/keys/root_maxbytes", "25000000"),
];
const LOG_INTERVAL: Duration = Duration::from_secs(2);
const MAX_RECORDS_AT_ONCE: usize = 10_000;
const MAX_RECORD_BYTES: usize = 8 << 10;

pub(super) fn apply_settings() {
    for (name, value) in SETTINGS {
        if let Err(error) = fs::write(format!("/proc/sys/{name}"), value) {
            tracing::warn!(name, value, %error, "failed to change a kernel setting");
        }
    }
}

/// Returns only if the kernel's log cannot be opened.
pub(super) async fn report_oom_kills(context: Arc<NodeContext>) {
    let log = fs::OpenOptions::new()
        .read(true)
        .custom_flags(nix::libc::O_NONBLOCK)
        .open("/dev/kmsg");
    let mut log = match log.and_then(|mut log| log.seek(SeekFrom::End(0)).map(|_| log)) {
        Ok(log) => log,
        Err(error) => {
            return tracing::info!(%error, "failed to read /dev/kmsg; the node gets no SystemOOM Events");
        }
    };
    let mut record = vec![0; MAX_RECORD_BYTES];
    loop {
        tokio::time::sleep(LOG_INTERVAL).await;
        for _ in 0..MAX_RECORDS_AT_ONCE {
            match log.read(&mut record) {
                Ok(length @ 1..) => {
                    if let Some(message) = oom_message(&String::from_utf8_lossy(&record[..length]))
                    {
                        context.node_event("Warning", "SystemOOM", message);
                    }
                }
                // Records were overwritten.
                Err(error) if error.kind() == ErrorKind::BrokenPipe => {}
                _ => break,
            }
        }
    }
}

/// None for a kill at a cgroup's limit, which the container's status shows.
fn oom_message(record: &str) -> Option<String> {
    let kill = record.split_once(';')?.1.strip_prefix("oom-kill:")?;
    let (cause, victim) = kill.split_once(",task=")?;
    let (name, rest) = victim.rsplit_once(",pid=")?;
    let pid = rest.split(',').next()?;
    cause
        .contains(",global_oom,")
        .then(|| format!("System OOM encountered, victim process: {name}, pid: {pid}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_machines_own_lack_of_memory_is_reported() {
        let record = |scope: &str| {
            format!(
                "6,1,2,-;oom-kill:nodemask=(null),{scope},task_memcg=/a,task=java,pid=42,uid=0\n"
            )
        };
        assert!(
            oom_message(&record("global_oom"))
                .unwrap()
                .ends_with("java, pid: 42")
        );
        assert_eq!(oom_message(&record("oom_memcg=/a")), None);
    }
}
