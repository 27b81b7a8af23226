"""Tests the commands of launcher.py against a script in place of `reckon`."""

import subprocess
import tempfile
import unittest
from pathlib import Path

LAUNCHER = Path(__file__).resolve().with_name("launcher.py")
PROGRAM = """#!/bin/sh
[ "$2" != broken ] || { echo the cause; exit 1; }
trap exit\\ 0 TERM
sleep 0.2; echo "ready: $2"
while sleep 0.05; do :; done
"""


class Launcher(unittest.TestCase):
    def test_a_process_is_awaited_and_its_end_is_reported(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            Path(folder, "reckon").write_text(PROGRAM)
            Path(folder, "reckon").chmod(0o755)
            for line, code, text in [
                ("start a ./reckon up --api-port=free", 0, "^$"),
                ("start b ./reckon up --api-port=free", 0, "^$"),
                ("start a ./reckon up", 1, "a still runs"),
                ("stop a", 0, "^$"),
                ("stop a", 0, "^$"),
                ("stop b KILL", 1, "^$"),
                # The log still has the first start's `ready:`.
                ("start a ./reckon up broken", 1, "(?s)did not get ready.*the cause"),
                ("run ./reckon printenv KUBECONFIG", 0, "/admin.kubeconfig$"),
                ("run ./reckon false", 1, "^$"),
            ]:
                with self.subTest(line):
                    done = subprocess.run([LAUNCHER, *line.split()], cwd=folder, capture_output=True, text=True, check=False)
                    self.assertEqual(done.returncode, code, done)
                    self.assertRegex(done.stdout + done.stderr, text)
            first, second = (Path(folder, f"{name}.log").read_text().splitlines()[0] for name in "ab")
            self.assertRegex(first, r"--api-port=\d+$")
            self.assertNotEqual(first, second)


if __name__ == "__main__":
    unittest.main()
