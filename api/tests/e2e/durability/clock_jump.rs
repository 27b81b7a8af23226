//! The servers' clocks are twenty years ahead for a moment, which renews the CA and their certificates.

use super::lab::{ARCHIVE, Lab};
use crate::harness::faketime::WallClock;

const TWENTY_YEARS_S: i64 = 20 * 365 * 86_400;

#[test]
#[ignore = "long"]
fn full_a_corrected_clock_leaves_no_certificate_to_mend() {
    let mut lab = Lab::new(3, ARCHIVE);
    let clock = WallClock::new(lab.hosts.path("wall-clock"), 0);
    let variables = clock.environment().into_iter();
    let variables = Vec::from_iter(variables.map(|(name, value)| format!("{name}={value}")));
    // Only a server's machine has a folder of its name.
    lab.prelude = format!("[ ! -d $HOSTNAME ] || export {}", variables.join(" "));
    let lab = lab.form(3);
    lab.proved(1);

    lab.sh("cp s1/data/pki/ca.crt first.crt");
    clock.set(TWENTY_YEARS_S);
    for machine in 1..=3 {
        lab.eventually(
            &format!("cmp first.crt s{machine}/data/pki/ca.crt"),
            "differ",
        );
    }
    clock.set(0);
    lab.eventually("kubectl get namespace default", "Active");

    for machine in 1..=3 {
        lab.stop(machine);
        lab.start(machine);
        lab.wait_until_ready(machine);
    }
    lab.write(1, "afterwards", 1);
    lab.proved(1);
    lab.sh("reckon recover $BACKUP --data-dir drill --drill");
    lab.says(
        "openssl verify -CAfile drill/pki/ca.crt drill/pki/ca.crt",
        "OK",
    );
}
