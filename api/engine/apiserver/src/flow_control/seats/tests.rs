//! Limits, queues, fairness between flows, and borrowing.

use super::*;
use futures::FutureExt;
use futures::future::BoxFuture;

const PATIENCE: Duration = Duration::from_secs(15);
const QUEUING: Queuing = Queuing {
    queues: 8,
    hand_size: 1,
    length_limit: 3,
};

fn seats(levels: &[(&str, usize, usize, Option<Queuing>)]) -> Seats {
    let seats = Seats::default();
    let limits = levels.iter().map(|&(name, nominal, lendable, queuing)| {
        let limits = Limits {
            nominal,
            lendable,
            borrowing: 2,
            queuing,
        };
        (name.to_owned(), limits)
    });
    seats.configure(&limits.collect());
    seats
}

fn at_once(seats: &Seats, level: &str, width: usize) -> Result<Seat, Rejected> {
    seats
        .take(level, 0, width, PATIENCE)
        .now_or_never()
        .unwrap()
}

fn queued(seats: &Seats, flow: u64) -> BoxFuture<'_, Result<Seat, Rejected>> {
    let mut waiting = seats.take("a", flow, 1, PATIENCE).boxed();
    assert!((&mut waiting).now_or_never().is_none());
    waiting
}

#[tokio::test(start_paused = true)]
async fn a_quiet_flow_overtakes_a_greedy_one_whose_queue_overflows() {
    let seats = seats(&[("a", 1, 0, Some(QUEUING))]);
    let running = at_once(&seats, "a", 10).unwrap();
    let [first, mut second, third] = [0, 0, 0].map(|flow| queued(&seats, flow));
    assert_eq!(at_once(&seats, "a", 1).err(), Some(Rejected::QueueFull));
    let quiet = queued(&seats, 1);
    drop(running);
    drop(first.await.unwrap());
    let quiet = quiet.now_or_never().unwrap().unwrap();
    assert!((&mut second).now_or_never().is_none());
    // A request that is cancelled or times out leaves its queue.
    drop(second);
    assert_eq!(third.await.err(), Some(Rejected::TimeOut));
    drop(quiet);
    assert!(at_once(&seats, "a", 1).is_ok());
}

#[tokio::test]
async fn a_level_borrows_idle_seats_up_to_both_limits() {
    for (lendable, expected) in [(0, 2), (1, 3), (4, 4)] {
        let seats = seats(&[("a", 2, 0, None), ("b", 4, lendable, None)]);
        let held = Vec::from_iter((0..9).filter_map(|_| at_once(&seats, "a", 1).ok()));
        assert_eq!(held.len(), expected, "{lendable}");
        assert!(
            at_once(&seats, "b", 4).is_ok(),
            "the lender keeps its nominal seats"
        );
    }
}

#[tokio::test]
async fn a_change_of_the_limits_applies_to_waiting_requests() {
    let seats = seats(&[("a", 0, 0, Some(QUEUING))]);
    let [first, second] = [0, 0].map(|flow| queued(&seats, flow));
    let one_seat = Limits {
        nominal: 1,
        queuing: Some(QUEUING),
        ..Limits::default()
    };
    seats.configure(&BTreeMap::from([("a".to_owned(), one_seat)]));
    let _running = first.await.unwrap();
    seats.configure(&BTreeMap::new());
    assert_eq!(second.await.err(), Some(Rejected::ConcurrencyLimit));
}

#[test]
fn hands_have_distinct_queues_and_are_equally_likely() {
    let mut counts = BTreeMap::new();
    for flow in 0..8 * 7 * 6 {
        let hand = hand(
            flow,
            Queuing {
                hand_size: 3,
                ..QUEUING
            },
        );
        assert!(
            hand[0] < hand[1] && hand[1] < hand[2] && hand[2] < 8,
            "{hand:?}"
        );
        *counts.entry(hand).or_insert(0) += 1;
    }
    assert_eq!(Vec::from_iter(counts.into_values()), [6; 56]);
}
