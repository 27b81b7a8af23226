"""Tests `verify` in a small repository, with scripts in place of nextest, make and the builds."""

import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

HERE = Path(__file__).resolve().parent
# Whether each test has #[ignore].
TESTS = {
    "reckon-raft": {"votes": False, "logs": False},
    "reckon::e2e": {"pods": True, "full_a": True, "full_b": True, "full_c": True, "full_bench_d": True, "conformance::full_1": True},
}
# A file in the working folder's parent that is named as a test says what it does: `fail`, `hang`, `vanish`, or `need NAME VARIABLE`.
NEXTEST = f"""#!{sys.executable} -S
import os, signal, sys
tests = {TESTS!r}
if "list" in sys.argv:
    sys.exit(os.system("cat ../list") != 0)
for program, own in tests.items():
    for test, is_ignored in own.items():
        filterset = f"--filterset=binary_id(={{program}})" + (f" & test(={{test}})" if is_ignored else "")
        if filterset not in sys.argv or ("--run-ignored=only" in sys.argv) != is_ignored:
            continue
        print(test + os.environ.get("RECKON_PROGRAM", ""), file=open("../ran", "a"), flush=True)
        words = open(f"../{{test}}").read().split() if os.path.exists(f"../{{test}}") else []
        status = "FAIL" if "fail" in words else "PASS"
        if "need" in words and not os.environ.get(words[2]):
            print(f"{{words[1]}}: {{program}} {{test}}", file=open(os.environ["RECKON_SKIPPED"], "a"), flush=True)
        if "hang" in words:
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            print(f"        SLOW [> 60.000s] (───) {{program}} {{test}}", flush=True)
            print(os.getpid(), file=open("../hanging", "w"), flush=True)
            signal.sigwait([signal.SIGTERM])
            status = "SIGTERM"
        if "vanish" not in words:
            print(f"{{status:>12}} [   2.000s] (1/9) {{program}} {{test}}", flush=True)
"""


class Verify(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        self.record = self.folder / "elsewhere/record"
        listed = {program: {"testcases": {name: {"ignored": it} for name, it in own.items()}} for program, own in TESTS.items()}
        self.write("list", json.dumps({"rust-suites": listed}))
        self.write("bin/cargo-nextest", NEXTEST)
        self.write("bin/make", '#!/bin/sh\necho "$1" >>../built; echo "/$1"\n')
        self.write("tree/packaging/build-commit", "#!/bin/sh\necho released >>../built; echo no history; [ ! -e ../shallow ] && echo /old\n")
        self.write("tree/.ci/lint", "#!/bin/sh\n. ../lint\n")
        for name in ["verify", "tests", "tools.toml"]:
            shutil.copy(HERE / name, self.folder / "tree/.ci")

        self.git("init")
        self.git("add", ".")
        self.commit()

    def write(self, name: str, text: str) -> None:
        path = self.folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def take(self, name: str) -> str:
        """The lines of a file, which is then empty."""
        path = self.folder / name
        text = path.read_text() if path.exists() else ""
        path.write_text("")
        return " ".join(text.split())

    def git(self, *arguments: str) -> str:
        settings = ["-c", "user.name=test", "-c", "user.email=test@test.invalid", "-c", "commit.gpgsign=false"]
        return subprocess.run(["git", *settings, *arguments], cwd=self.folder / "tree", capture_output=True, text=True, check=True).stdout

    def commit(self) -> str:
        self.git("commit", "--allow-empty", "--message=next")
        return self.git("rev-parse", "--short=8", "HEAD").strip()

    def start(self, line: str, **variables: str) -> subprocess.Popen[str]:
        variables |= {"PATH": f"{self.folder}/bin:{os.defpath}", "CARGO_TARGET_DIR": f"{self.folder}/target", "RECKON_VERIFY_RECORD": str(self.record)}
        command = [sys.executable, ".ci/verify", *line.split()]
        return subprocess.Popen(command, cwd=self.folder / "tree", env=variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def verify(self, line: str, **variables: str) -> tuple[int, str, str]:
        """The exit code, the tests that ran, and the counts: passed, failed, not run, and from an earlier commit."""
        process = self.start(line, **variables)
        self.output = process.communicate()[0]
        totals = [" ".join(it.split()[1:]) for it in self.output.splitlines() if it.startswith("all ")]
        return process.returncode, self.take("ran"), "".join(totals)

    def start_hanging(self) -> tuple[subprocess.Popen[str], int]:
        """Returns once the second long test runs, with the id of its process."""
        self.write("full_b", "hang")
        os.mkfifo(self.folder / "hanging")
        process = self.start("long")
        with (self.folder / "hanging").open() as hanging:
            pid = int(hanging.readline())
        for line in process.stdout or []:
            if line.startswith("passed"):
                break

        for name in ["full_b", "hanging", "ran"]:
            (self.folder / name).unlink()
        return process, pid

    def test_every_test_but_the_benchmarks_is_in_a_piece(self) -> None:
        self.assertEqual(self.verify("--report --skip lint --skip benchmarks"), (1, "", "0 0 7 0"))
        for name in ["unit reckon-raft\n", "system reckon::e2e pods", "release reckon::e2e pods", "conformance reckon::e2e conformance::full_1"]:
            self.assertIn(name, self.output)
        self.assertEqual(self.take("built"), "")

    def test_a_stopped_run_goes_on_and_its_interrupted_test_has_not_failed(self) -> None:
        process, _ = self.start_hanging()
        self.assertEqual(self.verify("long"), (1, "", ""))
        self.assertIn("another run is writing", self.output)
        self.assertEqual(self.verify("long --report"), (1, "", "1 0 2 0"))

        process.terminate()
        self.assertIn("Stopped.", process.communicate()[0])
        self.take("ran")
        self.assertEqual(self.verify("long"), (0, "full_b full_c", "3 0 0 0"))
        self.assertEqual(self.verify("long"), (0, "", "3 0 0 0"))

    def test_a_killed_run_goes_on_without_its_cache_and_after_half_a_line(self) -> None:
        process, test = self.start_hanging()
        process.kill()
        os.kill(test, signal.SIGKILL)
        process.communicate()
        shutil.rmtree(self.folder / "target")
        with self.record.open("a") as record:
            record.write("2027-01-01T00:00:00Z\tabc\tpassed\t1\tlong reckon::e2e full_c\t")

        self.assertEqual(self.verify("long"), (0, "full_b full_c", "3 0 0 0"))
        self.assertEqual(self.verify("long --report"), (0, "", "3 0 0 0"))

    def test_a_failure_runs_again_only_on_request(self) -> None:
        for test in ["full_b", "logs"]:
            self.write(test, "fail")
        self.assertEqual(self.verify("raft full_a full_b"), (1, "votes logs full_a full_b", "1 2 0 0"))
        self.assertIn("unit reckon-raft  (1 failed, first logs", self.output)
        self.assertEqual(self.verify("raft full_a full_b"), (1, "", "1 2 0 0"))

        self.write("full_b", "")
        self.assertEqual(self.verify("long --failed"), (1, "full_b", "2 0 1 0"))
        self.assertIn("full_b  (FLAKY", self.output)

    def test_results_of_an_earlier_commit_are_named_and_run_last(self) -> None:
        first = self.commit()
        self.verify("full_a")
        self.commit()
        self.assertEqual(self.verify("full_a full_b --new"), (1, "full_b", "2 0 0 1"))
        self.assertIn(f"full_a  (from {first})", self.output)
        self.assertEqual(self.verify("long"), (0, "full_c full_a", "3 0 0 0"))
        self.assertEqual(self.verify("full_a --again"), (0, "full_a", "1 0 0 0"))

        self.write("tree/new.rs", "")
        self.assertEqual(self.verify("long --report"), (1, "", "3 0 0 3"))

    def test_a_result_after_an_edit_belongs_to_no_commit(self) -> None:
        self.write("lint", "echo >>.ci/tests")
        self.verify("linters")
        self.git("checkout", ".")
        self.assertEqual(self.verify("linters --report"), (1, "", "1 0 0 1"))

    def test_a_record_in_the_tree_is_no_edit(self) -> None:
        self.record = self.folder / "tree/record"
        self.assertEqual(self.verify("long"), (0, "full_a full_b full_c", "3 0 0 0"))

    def test_a_build_is_made_once_and_only_for_a_test_that_asks(self) -> None:
        for test in ["full_b", "full_c"]:
            self.write(test, "need released RECKON_RELEASED_0_6")
        self.verify("full_a")
        self.assertEqual(self.take("built"), "tools")
        self.assertEqual(self.verify("long"), (0, "full_b full_c full_b full_c", "3 0 0 0"))
        self.assertEqual(self.take("built"), "tools released")

    def test_only_the_suites_of_the_release_build_get_it(self) -> None:
        self.assertEqual(self.verify("pods"), (0, "pods pods/release", "2 0 0 0"))
        self.assertEqual(self.verify("pods --again", RECKON_PROGRAM="/own"), (0, "pods pods/own", "2 0 0 0"))

    def test_a_missing_prerequisite_is_no_pass(self) -> None:
        self.write("shallow", "")
        self.write("full_a", "need reference RECKON_REFERENCE")
        self.write("full_b", "need released RECKON_RELEASED_0_6")
        self.write("full_c", "vanish")
        self.write("lint", "echo skipped: RECKON_SKIP names ruff")
        self.assertEqual(self.verify("long conformance linters"), (1, "full_a full_b full_c", "0 0 5 0"))
        for reason in ["lacks reference", "lacks released: no history", "gave no result", "E2E: must name e2e.test", "lacks ruff"]:
            self.assertIn(reason, self.output)

        self.assertEqual(self.verify("full_a --excuse reference"), (0, "full_a", "0 0 1 0"))
        self.assertEqual(self.verify("full_b --excuse reference"), (1, "full_b", "0 0 1 0"))
        self.assertEqual(self.verify("full_a", RECKON_REFERENCE="/files"), (0, "full_a", "1 0 0 0"))

    def test_a_missing_prerequisite_hides_no_failure(self) -> None:
        self.write("full_a", "need reference RECKON_REFERENCE fail")
        self.assertEqual(self.verify("full_a --excuse reference"), (1, "full_a", "0 1 0 0"))
        self.write("full_a", "need reference RECKON_REFERENCE")
        self.assertEqual(self.verify("full_a --failed --excuse reference"), (1, "full_a", "0 1 0 0"))

    def test_bad_input_runs_nothing_and_changes_no_file(self) -> None:
        self.assertEqual(self.verify("full_a typo"), (1, "", ""))
        self.assertIn("no piece matches 'typo'", self.output)
        for text in ["notes\n", "notes"]:
            self.record.write_text(text)
            self.assertEqual(self.verify("long"), (1, "", ""))
            self.assertIn("RECKON_VERIFY_RECORD", self.output)
            self.assertEqual(self.record.read_text(), text)


if __name__ == "__main__":
    unittest.main()
