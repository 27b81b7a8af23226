//! The connection of a confirmed `reckon undo` breaks before the first line of its answer.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use super::confirmation::{assert_has, write};
use crate::harness::cluster::Cluster;
use crate::harness::terminal::Terminal;
use crate::harness::wait;

/// Relays TCP to the cluster's first server, and can lose the bytes of one direction.
#[derive(Default)]
struct Link {
    requests: Direction,
    answers: Direction,
    sockets: Mutex<Vec<TcpStream>>,
}

#[derive(Default)]
struct Direction {
    is_losing: AtomicBool,
    lost_bytes: AtomicUsize,
}

impl Link {
    /// Also returns its port.
    fn start(cluster: &Cluster) -> (Arc<Self>, u16) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (own_port, port) = (listener.local_addr().unwrap().port(), cluster.port);
        let link = Arc::new(Self::default());

        let shared = link.clone();
        std::thread::spawn(move || {
            for client in listener.incoming().map_while(Result::ok) {
                let server = TcpStream::connect(("127.0.0.1", port)).unwrap();
                shared.relay(&client, &server, |link| &link.requests);
                shared.relay(&server, &client, |link| &link.answers);
                shared.sockets.lock().unwrap().extend([client, server]);
            }
        });
        (link, own_port)
    }

    fn relay(self: &Arc<Self>, from: &TcpStream, to: &TcpStream, of: fn(&Self) -> &Direction) {
        let (mut from, mut to) = (from.try_clone().unwrap(), to.try_clone().unwrap());
        let link = self.clone();
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = from.read(&mut buffer) {
                if of(&link).is_losing.load(Ordering::SeqCst) {
                    of(&link).lost_bytes.fetch_add(count, Ordering::SeqCst);
                } else if to.write_all(&buffer[..count]).is_err() {
                    break;
                }
            }
        });
    }

    /// Breaks the open connections. New ones lose nothing.
    fn cut(&self) {
        self.requests.is_losing.store(false, Ordering::SeqCst);
        self.answers.is_losing.store(false, Ordering::SeqCst);
        for socket in self.sockets.lock().unwrap().drain(..) {
            let _ = socket.shutdown(Shutdown::Both);
        }
    }
}

/// The undo of a creation, through a link. It waits at its question.
fn undo(cluster: &Cluster) -> (Arc<Link>, Terminal) {
    let (link, port) = Link::start(cluster);
    let mistake = write(cluster, "ann", "create configmap mistake");
    let arguments = format!("undo {mistake} -s https://127.0.0.1:{port}");
    let terminal = Terminal::start(cluster, &arguments);
    terminal.question();
    (link, terminal)
}

fn exists(cluster: &Cluster) -> bool {
    let found = cluster.kubectl(&["get", "configmap", "mistake", "--ignore-not-found"]);
    !found.is_empty()
}

#[test]
#[ignore = "system"]
fn an_undo_whose_answer_is_lost_says_what_it_wrote() {
    let mut cluster = Cluster::one_server();
    let (link, mut terminal) = undo(&cluster);

    link.answers.is_losing.store(true, Ordering::SeqCst);
    terminal.answer("y");
    wait::until("the undo", 30, || {
        (!exists(&cluster)).then_some(()).ok_or(())
    });
    link.cut();

    let (has_succeeded, said) = terminal.end();
    assert!(has_succeeded, "{said}");
    assert_has(
        &said,
        &[
            "The outcome is unknown",
            "Undone; written as revision",
            "configmaps/default/mistake deleted",
        ],
    );
    cluster.stop();
}

#[test]
#[ignore = "long"]
fn full_an_undo_that_never_arrived_is_unknown_until_its_timeout_and_is_not_sent_again() {
    let mut cluster = Cluster::one_server();
    let (link, mut terminal) = undo(&cluster);

    link.requests.is_losing.store(true, Ordering::SeqCst);
    terminal.answer("y");
    wait::until("the request", 30, || {
        let lost = link.requests.lost_bytes.load(Ordering::SeqCst);
        (lost > 100).then_some(()).ok_or(lost)
    });
    let cut_at = Instant::now();
    link.cut();

    let (has_succeeded, said) = terminal.end();
    assert!(!has_succeeded && exists(&cluster), "{said}");
    assert_has(&said, &["The outcome is unknown", "nothing was written"]);
    assert!(cut_at.elapsed() >= Duration::from_secs(60));
    cluster.stop();
}
