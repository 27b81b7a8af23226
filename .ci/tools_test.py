"""Tests `fetch` against a local folder of wheels, and `tests` against a script in place of nextest."""

import hashlib
import os
import runpy
import shutil
import subprocess
import tempfile
import unittest
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
TABLE = """
waivable = ["other"]
tools.greet = { pypi = ["greet==1"], scripts = { greet = ["-m", "greet"] } }
tools.vital = { pypi = ["greet==2"], required = true }
"""
WHEEL = {
    "greet.py": "print('hello')",
    "greet-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: greet\nVersion: 1\n",
    "greet-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n",
    "greet-1.dist-info/RECORD": "",
}


class Tools(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.wheel = self.folder / "greet-1-py3-none-any.whl"
        with zipfile.ZipFile(self.wheel, "w") as wheel:
            for name, text in WHEEL.items():
                wheel.writestr(name, text)
        self.checksum = hashlib.sha256(self.wheel.read_bytes()).hexdigest()
        shutil.copy(HERE / "fetch", self.folder)
        (self.folder / "tools.toml").write_text(TABLE)
        (self.folder / "tools.lock").write_text(f'[greet]\npypi = ["greet==1"]\nsha256."greet==1" = ["{self.checksum}"]\n')

    def call(self, *command: str | Path, **variables: str) -> tuple[int, str]:
        own = {"RECKON_CACHE": "cache", "RECKON_SKIP": "", "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(self.folder)}
        done = subprocess.run(command, cwd=self.folder, env=os.environ | own | variables, capture_output=True, text=True, check=False)
        return done.returncode, done.stderr + done.stdout

    def test_a_moved_cache_works_without_the_source(self) -> None:
        self.assertEqual(self.call("./fetch", "greet"), (0, f"fetching greet\n{self.folder}/cache/bin\n"))
        self.wheel.unlink()
        (self.folder / "cache").rename(self.folder / "moved")
        self.assertEqual(self.call("moved/bin/greet"), (0, "hello\n"))
        self.assertEqual(self.call("./fetch", "greet", RECKON_CACHE="moved"), (0, f"{self.folder}/moved/bin\n"))

    def test_a_tool_that_cannot_be_fetched_fails_unless_it_is_waived(self) -> None:
        with zipfile.ZipFile(self.wheel, "a") as wheel:
            wheel.writestr("added.py", "")
        for tool, waived, code, text in [
            ("greet", "", 1, f"(?s){self.checksum}.*set RECKON_SKIP=greet"),
            ("greet", "other,greet", 0, "cache/bin"),
            ("greet", "gret", 1, "cannot waive 'gret'.*: greet, other"),
            ("vital", "vital", 1, "cannot waive 'vital'"),
            ("vital", "other", 1, "--lock vital"),
        ]:
            status, output = self.call("./fetch", tool, RECKON_SKIP=waived)
            self.assertEqual(status, code, output)
            self.assertRegex(output, text)
            self.assertEqual(list(self.folder.glob("cache/*/greet*")), [])

    def test_an_archive_must_have_its_checksum(self) -> None:
        fetch = runpy.run_path(str(HERE / "fetch"))
        fetch["verify"](self.wheel, self.checksum)
        with self.assertRaisesRegex(fetch["FetchError"], self.checksum):
            fetch["verify"](self.wheel, "0" * 64)

    def test_a_run_ends_with_the_summary_and_what_was_skipped(self) -> None:
        nextest = self.folder / "cargo-nextest"
        nextest.write_text('#!/bin/sh\necho Summary; eval "$3"\n')
        nextest.chmod(0o755)
        helm, ruff = 'echo helm: a >>"$RECKON_SKIPPED"', 'echo ruff: b >>"$RECKON_SKIPPED"'
        for beside, tests, code, text in [
            ("echo quiet", "true", 0, r"^Summary\n$"),
            (ruff, f"{helm}; {helm}", 0, r"^Summary\nSkipped.*\n  helm: a\n  ruff: b\n$"),
            ("true", f"{helm}; exit 100", 100, r"  helm: a\n$"),
            ("echo cause; false", "true", 1, r"(?s)cause\n.*FAILED"),
        ]:
            status, output = self.call(HERE / "tests", "--beside", beside, tests, PATH=f"{self.folder}:{os.environ['PATH']}")
            self.assertEqual(status, code, output)
            self.assertRegex(output, text)


if __name__ == "__main__":
    unittest.main()
