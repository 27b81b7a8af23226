#!/usr/bin/env python3
"""Opens what an earlier release stored with the given program: check.py RECKON [ARCHIVE...].

Each archive has three servers' data directories (one was killed), a backup, and what was readable when they were written. Both the
directories and a cluster restored from the backup must give the same past, verify, and accept a write. Needs kubectl and port 27443.
"""
import contextlib, json, os, pathlib, subprocess, sys, tarfile, tempfile, time


def run(*command, env=None):
    done = subprocess.run(command, env=env, capture_output=True, text=True, timeout=60)
    if done.returncode:
        sys.exit(f"{' '.join(map(str, command[1:]))}: {done.stderr.strip() or done.stdout.strip()}")
    return done.stdout


@contextlib.contextmanager
def cluster(reckon, folder, *flags):
    log = folder / "check.log"
    with log.open("w") as output:
        up = subprocess.Popen([reckon, "up", "--data-dir", folder, "--agents", "0", "--api-port", "27443", *flags], stdout=output, stderr=output)
    try:
        deadline = time.monotonic() + 40
        while "ready: " not in log.read_text():
            if up.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"{folder.name} did not start: {log.read_text().strip()}")
            time.sleep(0.1)
        yield os.environ | {"KUBECONFIG": str(folder / "admin.kubeconfig")}
    finally:
        up.terminate()
        up.wait(30)


def compare(reckon, env, expected):
    objects = 0
    for path, items in expected["past"].items():
        if json.loads(run("kubectl", "get", "--raw", path, env=env))["items"] != items:
            sys.exit(f"{path}: differs from what the release served")
        objects += len(items)
    namespace = ["-n", expected["namespace"]]
    if run("kubectl", *namespace, "get", "configmap", "settings", "-o", "jsonpath={.data.mode}", env=env) != "blue":
        sys.exit("configmap/settings is not as it was left")
    run("kubectl", *namespace, "get", "secret", "login", env=env)
    run(reckon, "verify", env=env)
    run(reckon, "history", *namespace, "deployment/web", env=env)
    revision = run("kubectl", *namespace, "create", "configmap", "later", "-o", "jsonpath={.metadata.resourceVersion}", env=env)
    if int(revision) <= expected["last"]:
        sys.exit(f"revision {revision} was given out again")
    return objects


def main():
    reckon = os.path.abspath(sys.argv[1])
    archives = [pathlib.Path(a) for a in sys.argv[2:]] or sorted(pathlib.Path(__file__).resolve().parents[2].glob("data/released/*.tar.xz"))
    if not archives:
        sys.exit("no archive to check")
    for archive in archives:
        with tempfile.TemporaryDirectory() as scratch:
            old, new = pathlib.Path(scratch, "upgraded"), pathlib.Path(scratch, "restored")
            with tarfile.open(archive) as tar:
                tar.extractall(old)
            expected = json.loads((old / "expected.json").read_text())
            key = old / "pki/secrets.key"
            with_key = ["--secrets-key-file", key] if key.exists() else []
            run(reckon, "recover", "--without-nodes", "--backup", f"file://{old}/backup", "--data-dir", new / "server-1", *with_key)
            if (old / "pki/recovery.key").exists():
                recovered = pathlib.Path(scratch, "recovered")
                run(reckon, "recover", "--backup", f"file://{old}/backup", "--recovery-key-file", old / "pki/recovery.key", "--data-dir", recovered / "server-1")
                with cluster(reckon, recovered, "--servers", "1") as env:
                    compare(reckon, env, expected)
            with cluster(reckon, old) as env:
                objects = compare(reckon, env, expected)
            with cluster(reckon, new, "--servers", "1") as env:
                compare(reckon, env, expected)
        print(f"{archive.name}: {objects} past objects the same from the directories and from the backup")


if __name__ == "__main__":
    main()
