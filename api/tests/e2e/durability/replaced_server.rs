//! Every server is replaced, and the CA's key survives: on the servers, or at least in the archive.

use super::lab::{ARCHIVE, Lab};

const RESTORE_KEYS: &str =
    "reckon backup restore-keys --backup $URL --recovery-key-file recovery.key";

#[test]
#[ignore = "long"]
fn full_the_ca_outlives_the_server_that_created_it() {
    let lab = Lab::new(3, ARCHIVE).form(1);
    lab.write(1, "before", 3);
    let before = lab.proved(1);
    lab.sh("cp kubeconfig first.kubeconfig");

    invite_the_second_server(&lab);
    lab.refused(
        "reckon member remove s1",
        "s1 is the last reachable server that has the CA's key",
    );
    lab.says("reckon member remove s1 --force", "Keep pki/ of s1");
    lab.wait_for_exit(1, "removed");
    lab.sh("rm -r s1/data");

    // Only the archive has the key now.
    lab.write(2, "after", 3);
    lab.eventually("reckon status", "only the backups have the CA's key");
    lab.proved(2);
    lab.says(
        "reckon backup verify $BACKUP",
        "trial recovery with this key succeeded",
    );
    lab.says(
        &format!("reckon recover $BACKUP --at {before} --dry-run"),
        "The CA comes from the backup",
    );
    lab.refused("reckon token create agent", "reckon backup restore-keys");
    lab.refused(
        "reckon recovery-key replace new.key",
        "reckon backup restore-keys",
    );

    put_the_keys_back(&lab);
    replace_the_second_server_by_the_manual(&lab);

    // No server of that moment is left, and its credentials still work.
    lab.proved(3);
    lab.kill(3);
    lab.sh(&format!(
        "reckon recover $BACKUP --data-dir s1/data --at {before}; cp first.kubeconfig kubeconfig"
    ));
    lab.start(1);
    assert_eq!(lab.count(1, "before"), 3);
    assert_eq!(lab.count(1, "after"), 0);
}

/// With `reckon member add`, which withholds the CA's key.
fn invite_the_second_server(lab: &Lab) {
    let printed = lab.sh("reckon member add s2 198.51.100.2:6443 --promote");
    assert!(printed.contains("does not get the CA's key"), "{printed}");
    let mut words = printed.split_whitespace();
    let token = words.find(|it| *it == "--token").and(words.next()).unwrap();
    lab.start_with(
        2,
        &format!("--join https://198.51.100.1:6443 --token {token}"),
    );
    lab.eventually("reckon member list | grep ' s2 '", "voter");
    lab.wait_until_ready(2);
    lab.sh("sed -i s/198.51.100.1:/198.51.100.2:/ kubeconfig");
}

fn put_the_keys_back(lab: &Lab) {
    lab.sh("mkdir other; openssl req -x509 -newkey ed25519 -nodes -subj /CN=other -keyout /dev/null -out other/ca.crt");
    lab.refused(
        &format!("{RESTORE_KEYS} --pki-dir other"),
        "is not the CA of this backup",
    );
    assert_eq!(lab.sh("ls other"), "ca.crt\n");

    lab.sh("mv s2/data/pki/secrets.key lost.key");
    lab.eventually(
        "reckon status",
        "only the backups have the key of the Secrets",
    );
    let restore = format!("{RESTORE_KEYS} --pki-dir s2/data/pki");
    lab.sh("echo damaged >s2/data/pki/ca.key");
    lab.refused(
        &restore,
        "ca.key is damaged, or the key of another CA: move that one file away",
    );
    lab.sh("rm s2/data/pki/ca.key; iconv -t UTF-16 recovery.key >saved-on-windows.key");
    let from_windows = restore.replace("recovery.key", "saved-on-windows.key");
    lab.says(&from_windows, "Wrote the CA's key");
    lab.sh("diff <(grep -v '^#' lost.key) s2/data/pki/secrets.key");
    assert_eq!(
        lab.sh("stat -c %a s2/data/pki/{ca,secrets}.key"),
        "600\n600\n"
    );
    lab.says(&restore, "already has the key of the Secrets");
    lab.stop(2);
    lab.start(2);
    lab.wait_until_ready(2);
    lab.wait_for_status(2, "no warning about a key", |status| {
        let recovery = &status["recovery"];
        recovery["recoverable"] == true && !recovery["warnings"].to_string().contains("key")
    });
}

/// With a server token, which hands the keys over.
fn replace_the_second_server_by_the_manual(lab: &Lab) {
    lab.sh("reckon token create server --ttl 1h > server-token");
    lab.start_with(
        3,
        "--join https://198.51.100.2:6443 --token-file server-token",
    );
    lab.eventually("reckon member list | grep ' s3 '", "voter");
    lab.wait_until_ready(3);
    lab.sh("cp s3/data/admin.kubeconfig kubeconfig");
    let removed = lab.sh("reckon member remove s2");
    assert!(!removed.contains("warning"), "{removed}");
    lab.wait_for_exit(2, "removed");
    lab.sh("rm -r s2/data; reckon token create agent");
}
