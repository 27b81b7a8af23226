//! Unless a bug is injected, no server finds that its history, or any other server's, has diverged.

use super::Violation;
use replica::Replica;

pub fn check(replica: &Replica) -> Result<(), Violation> {
    let fenced = replica.fenced().map(|reason| reason.to_string());
    match fenced.or_else(|| replica.diverges()) {
        None => Ok(()),
        Some(reason) => Err(Violation::new("no server is fenced", reason)),
    }
}
