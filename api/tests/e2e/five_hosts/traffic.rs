//! HTTP requests to the guestbook from the workstation: single ones, and a steady stream in which every failure counts.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crate::harness::wait;

/// Below TCP's first retransmission, after one second, so that a dropped SYN is a failure. The kernel answers, whatever the load.
const CONNECT: Duration = Duration::from_millis(900);
const ANSWER: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(25);

pub const UPDATED: &str = r#"{"message": "Updated"}"#;
pub const READ: &str = "/guestbook.php?cmd=get&key=messages";
/// The message that the test writes first, and the answer to `READ` from then on.
pub const MESSAGE: &str = "ahoy";
pub const DATA: &str = r#"{"data": "ahoy"}"#;

/// One request on a new connection, with no retry. Returns the pod that ran the script, or "" for a static page.
pub fn get(address: SocketAddr, path: &str, expected: &str) -> Result<String, String> {
    let exchange = || -> std::io::Result<String> {
        let mut stream = TcpStream::connect_timeout(&address, CONNECT)?;
        stream.set_read_timeout(Some(ANSWER))?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes())?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer)?;
        Ok(answer)
    };
    let answer = exchange().map_err(|error| format!("{address}{path}: {error}"))?;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.contains(" 200 ") && body.trim() == expected => {
            let pod = head.lines().find_map(|line| line.strip_prefix("X-Pod: "));
            Ok(pod.unwrap_or_default().to_string())
        }
        _ => Err(format!("{address}{path}: {answer:?}")),
    }
}

#[derive(Default)]
struct Tally {
    requests: usize,
    writes: usize,
    failures: Vec<String>,
    /// Which pod answered at which address.
    answered: BTreeSet<(SocketAddr, String)>,
}

/// Writes a new key and reads `MESSAGE` at each address in turn, until it is dropped.
pub struct Traffic {
    addresses: Vec<SocketAddr>,
    tally: Arc<Mutex<Tally>>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Traffic {
    pub fn start(addresses: &[SocketAddr]) -> Self {
        let mut traffic = Self {
            addresses: addresses.to_vec(),
            tally: Arc::default(),
            stop: Arc::default(),
            thread: None,
        };
        let (addresses, tally) = (addresses.to_vec(), traffic.tally.clone());
        let (stop, started) = (traffic.stop.clone(), Instant::now());
        traffic.thread = Some(std::thread::spawn(move || {
            for (number, address) in addresses.into_iter().cycle().enumerate() {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                let write = format!("/guestbook.php?cmd=set&key=entry-{number}&value=1");
                let results = [get(address, &write, UPDATED), get(address, READ, DATA)];
                let mut tally = tally.lock().unwrap();
                tally.requests += results.len();
                tally.writes += usize::from(results[0].is_ok());
                for result in results {
                    match result {
                        Ok(pod) => drop(tally.answered.insert((address, pod))),
                        Err(error) => {
                            let failure = format!("after {:.1?}: {error}", started.elapsed());
                            tally.failures.push(failure);
                        }
                    }
                }
                drop(tally);
                std::thread::sleep(PAUSE);
            }
        }));
        traffic
    }

    /// Waits until each of these pods has answered at each address from now on, and asserts that no request has failed so far.
    pub fn expect_no_failure(&self, phase: &str, pods: &[String]) {
        self.tally.lock().unwrap().answered.clear();
        let (requests, failures) = wait::until("every pod to answer at every address", 60, || {
            let tally = self.tally.lock().unwrap();
            let answered = |address: &SocketAddr| {
                let mut pairs = pods.iter().map(|pod| (*address, pod.clone()));
                pairs.all(|pair| tally.answered.contains(&pair))
            };
            if tally.failures.is_empty() && !self.addresses.iter().all(answered) {
                return Err(tally.answered.clone());
            }
            Ok((tally.requests, tally.failures.clone()))
        });
        let summary = format!("{phase}: {} of {requests} requests failed", failures.len());
        assert!(failures.is_empty(), "{summary}: {failures:#?}");
        println!("{summary}");
    }

    /// Stops, asserts that no request failed, and returns the number of keys that were written.
    pub fn finish(mut self) -> usize {
        self.join();
        let tally = self.tally.lock().unwrap();
        assert!(tally.failures.is_empty(), "{:#?}", tally.failures);
        tally.writes
    }

    fn join(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl Drop for Traffic {
    fn drop(&mut self) {
        self.join();
    }
}
