//! Archives in object stores: slow, locked, without the right to delete, and real ones.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, Instant};

use eventstore::Time;
use hyper::Method;
use seams::{Clock, SystemClock};
use serde_json::json;

use super::bucket::{Bucket, s3_variables};
use super::lab::{ARCHIVE, Lab, MAPS, call, noise};
use crate::harness::wait;

const LEAK: &str =
    "kubectl create secret generic leaked --from-literal=v=1; kubectl delete secret leaked";
const WRITERS: u32 = 16;

/// Runs `work` under steady writes, and returns the rate that was reached.
fn under_load(lab: &Lab, per_second: u32, work: impl FnOnce()) -> f64 {
    lab.write(1, "busy", WRITERS as usize);
    let (began, period) = (
        Instant::now(),
        Duration::from_secs(1) * WRITERS / per_second,
    );
    std::thread::scope(|scope| {
        let start = |number| {
            let (api, (running, stopped)) = (lab.api(1), channel::<()>());
            let is_due = move |turn: &u32| {
                stopped.recv_timeout((period * *turn).saturating_sub(began.elapsed()))
                    == Err(RecvTimeoutError::Timeout)
            };
            let write = move |_: &u32| {
                call(
                    &api,
                    Method::PATCH,
                    &format!("{MAPS}/busy-{number}"),
                    &json!({"data": {"n": noise(32)}}),
                )
                .code
                    == 200
            };
            (
                running,
                scope.spawn(move || (0..).take_while(is_due).filter(write).count()),
            )
        };
        let (running, writers): (Vec<_>, Vec<_>) = (0..WRITERS).map(start).unzip();
        work();
        drop(running);
        writers
            .into_iter()
            .map(|it| it.join().unwrap())
            .sum::<usize>() as f64
            / began.elapsed().as_secs_f64()
    })
}

#[test]
#[ignore = "long"]
fn full_backups_shreds_and_expiry_keep_up_with_steady_writes_to_a_slow_store() {
    let mut lab = Lab::new(1, ARCHIVE);
    let bucket = Bucket::start(&mut lab, 150);
    let lab = lab.form(1);
    lab.sh(LEAK);
    lab.proved(1);
    let (old_keyring, first_events) = (
        bucket.names("keyring").remove(0),
        bucket.names("events").remove(0),
    );
    let rate = under_load(&lab, 40, || {
        lab.sh(
            "reckon shred secret/leaked; timeout 60 reckon backup create --to s3://backups/manual",
        );
        wait::until("the shred", 30, || {
            (!bucket.names("keyring").contains(&old_keyring))
                .then_some(())
                .ok_or(())
        });
        lab.sh("reckon backup create --to $URL --new-base; sleep 2");
        lab.proved(1);
        lab.sh("reckon backup expire --backup $URL --retention 1s");
        assert!(!bucket.names("events").contains(&first_events));
        lab.proved(1);
    });
    assert!(rate > 15.0, "{rate}");
    lab.sh("reckon backup verify $BACKUP");
}

#[test]
#[ignore = "system"]
fn a_locked_bucket_needs_no_right_to_delete() {
    let mut lab = Lab::new(1, ARCHIVE);
    let bucket = Bucket::start(&mut lab, 0);
    bucket.state().refuses_deletion = true;
    let lab = lab.form(1);
    lab.refused(
        "AWS_CHECKSUM_ALGORITHM=none reckon backup create --to $URL-2",
        "needs a checksum",
    );
    lab.refused(
        "unset AWS_ALLOW_HTTP; reckon backup list --backup $URL",
        "set AWS_ALLOW_HTTP=true",
    );
    lab.sh(LEAK);
    lab.proved(1);
    lab.sh("reckon shred secret/leaked");
    lab.eventually("reckon status", "shredded Secrets stay readable");
    lab.proved(1);
    lab.sh("reckon backup verify $BACKUP");

    bucket.state().refuses_deletion = false;
    let cli = "#!/bin/sh\necho \"$AWS_PROFILE $*\" > asked; echo '{\"AccessKeyId\": \"tester\", \"SecretAccessKey\": \"secret\"}'";
    std::fs::write(lab.hosts.path("aws"), cli).unwrap();
    lab.sh("chmod +x aws; unset AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY; PATH=$PWD:$PATH AWS_PROFILE=admin reckon backup create --to $URL");
    lab.says(
        "cat asked",
        "admin configure export-credentials --format process",
    );
    assert_eq!(bucket.names("keyring").len(), 1);
}

#[test]
#[ignore = "long"]
fn full_a_silent_store_delays_a_start_by_seconds() {
    let mut lab = Lab::new(1, ARCHIVE);
    let _bucket = Bucket::start(&mut lab, 3_600_000);
    let lab = lab.form(1);
    lab.kill(1);
    let began = Instant::now();
    lab.start(1);
    lab.wait_until_ready(1);
    assert!(
        began.elapsed() < Duration::from_secs(20),
        "{:?}",
        began.elapsed()
    );
}

fn archive_expire_and_recover(lab: Lab) {
    let lab = lab.form(1);
    lab.sh(LEAK);
    lab.proved(1);
    lab.sh("reckon shred secret/leaked; reckon backup create --to $URL --new-base; sleep 2");
    lab.write(1, "app", 20);
    lab.proved(1);
    lab.sh(
        "reckon backup expire --backup $URL --retention 1s; reckon backup verify $BACKUP --live",
    );
    lab.recover("");
    assert_eq!(lab.count(1, "app"), 20);
    lab.proved(1);
}

#[test]
#[ignore = "long"]
fn full_seaweedfs_with_object_lock() {
    let Some(weed) = prerequisites::program("weed") else {
        return;
    };
    let mut lab = Lab::new(2, ARCHIVE);
    lab.prelude = s3_variables("http://198.51.100.2:8333");
    lab.spawn(2, "store", &format!("exec {weed:?} server -dir=s2 -ip=198.51.100.2 -s3 -master.volumeSizeLimitMB=16 -volume.max=32"));
    let put = "curl -sS -w '%{http_code}' -X PUT --aws-sigv4 aws:amz:us-east-1:s3 --user tester:secret -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD'";
    lab.eventually(&format!("{put} -H 'x-amz-bucket-object-lock-enabled: true' $AWS_ENDPOINT/backups | sed 's/^200$/created/'"), "created");
    let lock = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    lab.sh(&format!("{put} --fail-with-body -H 'content-type: text/xml' -d '{lock}' \"$AWS_ENDPOINT/backups?object-lock=\""));
    archive_expire_and_recover(lab);
}

#[test]
#[ignore = "long"]
fn full_azurite() {
    let Some(azurite) = prerequisites::program("azurite-blob") else {
        return;
    };
    let mut lab = Lab::new(2, ARCHIVE);
    lab.prelude = "unset ${!AZURE_*} {HTTP,HTTPS,ALL}_PROXY {http,https,all}_proxy; export URL=az://backups/archive AZURE_ALLOW_HTTP=true AZURITE_ACCOUNTS=tester:c2VjcmV0 \
        AZURE_STORAGE_ENDPOINT=http://198.51.100.2:10000/tester AZURE_STORAGE_ACCOUNT_NAME=tester AZURE_STORAGE_ACCOUNT_KEY=c2VjcmV0".to_owned();
    lab.spawn(2, "store", &format!("exec {azurite:?} --blobHost 198.51.100.2 --inMemoryPersistence --disableTelemetry --skipApiVersionCheck"));
    let signed = format!(
        "PUT{}x-ms-version:2023-11-03\n/tester/tester/backups\nrestype:container",
        "\n".repeat(12)
    );
    let headers = format!(
        "-H 'x-ms-version: 2023-11-03' -H \"authorization: SharedKey tester:$(printf %s '{signed}' | openssl sha256 -hmac secret -binary | base64)\""
    );
    lab.eventually(
        &format!("curl -si -X PUT {headers} \"$AZURE_STORAGE_ENDPOINT/backups?restype=container\""),
        "201 Created",
    );
    archive_expire_and_recover(lab);
}

/// Two followers do the same work, except that one proves. The difference in their CPU time is the cost, with one fold.
#[test]
#[ignore = "benchmark"]
fn full_bench_recovery_point() {
    const SECONDS: u64 = 180;
    let mut lab = Lab::new(3, ARCHIVE);
    let _bucket = Bucket::start(&mut lab, 150);
    let lab = lab.form(3);
    lab.lead(1);
    lab.sh("reckon retention set --namespace-budget off");
    lab.wait_for_status(1, "a follower's proof", |it| {
        it["recovery"]["proof"]["server"]
            .as_str()
            .is_some_and(|name| name != "s1")
    });
    let cpu = || [2, 3].map(|it| lab.api(it).metric("process_cpu_seconds_total"));
    let (before, began, api, mut ages) = (cpu(), Instant::now(), lab.api(1), Vec::new());
    let rate = under_load(&lab, 200, || {
        lab.proved(1);
        while began.elapsed().as_secs() < SECONDS {
            let up_to = api.get("/reckon/v1/status").body["recovery"]["upTo"]
                .as_str()
                .and_then(Time::parse);
            ages.push(
                SystemClock.wall_ms() as i64 - up_to.expect("the cluster stays recoverable").ms(),
            );
            std::thread::sleep(Duration::from_millis(200));
        }
    });
    let after = cpu();
    let percent = [0, 1].map(|it| (after[it] - before[it]) * 100.0 / began.elapsed().as_secs_f64());
    ages.sort_unstable();
    println!(
        "{rate:.0} writes a second; age of the proved recovery point: p50 {} ms, p99 {} ms",
        ages[ages.len() / 2],
        ages[ages.len() * 99 / 100]
    );
    println!(
        "percent of a core on s2 and s3: {percent:.1?}; the prover: {}",
        lab.status(1)["recovery"]["proof"]
    );
}
