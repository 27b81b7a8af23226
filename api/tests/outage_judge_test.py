"""Plants each kind of fault in the outage judge's record, beside a healthy case. It needs root for PID namespaces."""

import contextlib
import subprocess
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from outages.record import Allowance, Record, undeclared


class PlantedFaults(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in ["app", "export/postgres", "node-1/volumes/a/postgres"]:
            (self.folder / name).mkdir(parents=True)
        (self.folder / "app/requests").touch()
        self.cluster = mock.Mock(folder=self.folder, cleanup=self.enterContext(contextlib.ExitStack()))
        with mock.patch("threading.Thread"):
            self.record = Record(self.cluster)

    def log(self, lines: str) -> None:
        with (self.folder / "app/requests").open("a") as requests:
            print(lines, file=requests)

    def start_database(self, directory: str) -> None:
        """A process with PostgreSQL's name and working directory, in a PID namespace as in a container. It ends with its input."""
        program = self.folder / "postgres"
        program.write_text("#!/bin/sh\necho started; read -r _\n")
        program.chmod(0o755)
        command = ["unshare", "--pid", "--fork", str(program)]
        process = self.enterContext(subprocess.Popen(command, cwd=self.folder / directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        self.assertEqual(process.stdout and process.stdout.readline(), b"started\n")

    def test_two_writers(self) -> None:
        self.start_database("export/postgres")
        self.start_database("node-1/volumes/a/postgres")
        self.record.count_writers()
        self.assertEqual((self.record.writers, self.record.damage()), (2, []))

        self.start_database("export/postgres")
        self.record.count_writers()
        self.assertEqual(self.record.damage(), ["two PostgreSQL servers ran on one volume"])

    def test_a_lost_row(self) -> None:
        self.log("1 database.shared.a ok 1\n2 database.shared.a ok 2\n3 database.shared.a failed 3")
        self.record.since(0)
        self.cluster.kubectl.return_value = "1 2"
        self.assertEqual(self.record.damage(), [])

        self.cluster.kubectl.return_value = "1"
        self.assertEqual(self.record.damage(), ["the database shared lost 1 of 2 acknowledged rows"])

    def test_requests(self) -> None:
        for lines, expected in [
            ("1 web.a ok -\n2 web.a ok -\n2 forbidden.a failed -", []),
            ("15 web.a failed declared", []),
            ("21 web.a failed late", ["late"]),
            ("15 egress.a failed other", ["other"]),
            ("15 forbidden.a ok intrusion", ["intrusion"]),
            ("30 web.a ok -\n40 web.a ok -", ["stalled", "stalled"]),
        ]:
            self.record.requests.clear()
            self.log(lines)
            found = undeclared(self.record.since(0), [Allowance("web", 10, 20), Allowance("forbidden", 10, 20)])
            self.assertEqual([it.detail for it in found], expected, lines)


if __name__ == "__main__":
    unittest.main()
