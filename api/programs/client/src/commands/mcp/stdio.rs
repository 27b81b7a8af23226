//! Relays lines between the standard streams and the MCP library, and answers a line that is not JSON, which the library ignores.

use std::io;

use serde::de::IgnoredAny;
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWrite, AsyncWriteExt, BufReader, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

const BUFFER_BYTES: usize = 64 << 10;
/// JSON-RPC 2.0, section 5.1.
const PARSE_ERROR: i32 = -32_700;

/// The library's end, and the task that writes to standard output until that end is dropped.
pub(super) fn open() -> (DuplexStream, JoinHandle<io::Result<()>>) {
    let (theirs, ours) = duplex(BUFFER_BYTES);
    let (answers, requests) = tokio::io::split(ours);
    let (errors, mut pending_errors) = mpsc::channel(1);
    tokio::spawn(read_requests(requests, errors));
    let writing = tokio::spawn(async move {
        let mut answers = BufReader::new(answers).lines();
        let mut output = tokio::io::stdout();
        loop {
            let line = tokio::select! {
                biased;
                Some(error) = pending_errors.recv() => Some(error),
                answer = answers.next_line() => answer?,
            };
            let Some(line) = line else {
                return Ok(());
            };
            output.write_all(format!("{line}\n").as_bytes()).await?;
            output.flush().await?;
        }
    });
    (theirs, writing)
}

async fn read_requests(
    mut library: impl AsyncWrite + Unpin,
    errors: mpsc::Sender<String>,
) -> io::Result<()> {
    let mut lines = BufReader::new(tokio::io::stdin()).split(b'\n');
    while let Ok(Some(mut line)) = lines.next_segment().await {
        let content = line.trim_prefix("\u{feff}".as_bytes());
        match serde_json::from_slice::<IgnoredAny>(content) {
            Err(_) if content.trim_ascii().is_empty() => {}
            Err(why) => {
                let error = json!({"code": PARSE_ERROR, "message": format!("Parse error: {why}")});
                let answer = json!({"jsonrpc": "2.0", "id": null, "error": error});
                drop(errors.send(answer.to_string()).await);
            }
            Ok(_) => {
                line.push(b'\n');
                library.write_all(&line).await?;
            }
        }
    }
    library.shutdown().await
}
