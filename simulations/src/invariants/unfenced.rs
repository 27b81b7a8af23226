//! Where nothing was planted no server finds that its history is another than the others', nor that any differs.

use super::Violation;
use replica::Replica;

pub fn check(replica: &Replica) -> Result<(), Violation> {
    let fenced = replica.fenced().map(|why| why.to_string());
    match fenced.or_else(|| replica.diverges()) {
        None => Ok(()),
        Some(why) => Err(Violation::new("nobody is fenced", why)),
    }
}
