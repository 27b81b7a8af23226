"""Tests the waits, the check of isolation and the choice of Kubernetes in lab/."""

import contextlib
import os
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from lab import machines, rival
from lab.failure import Failure
from lab.waiting import holds_within, until


class Waiting(unittest.TestCase):
    def test_a_tolerated_error_means_not_yet(self) -> None:
        test = mock.Mock(side_effect=[Failure("down"), False, True])
        until("the server", test)
        self.assertEqual(test.call_count, 3)

    def test_a_wait_that_runs_out_quotes_the_last_error(self) -> None:
        with self.assertRaisesRegex(Failure, "^timed out waiting for the server: refused$"):
            until("the server", mock.Mock(side_effect=OSError("refused")), 0)
        self.assertFalse(holds_within(0, lambda: False))

    def test_another_error_ends_the_wait(self) -> None:
        with self.assertRaisesRegex(Failure, "^wrong$"):
            until("the server", mock.Mock(side_effect=[Failure("wrong"), True]), tolerated=())
        with self.assertRaises(KeyError):
            until("the server", mock.Mock(side_effect=[KeyError(), True]))


class Isolation(unittest.TestCase):
    def test_nothing_is_created_in_another_network(self) -> None:
        links = mock.patch("socket.if_nameindex", return_value=[(1, "lo"), (2, "eth0")])
        with links, mock.patch("subprocess.Popen") as start:
            with self.assertRaisesRegex(SystemExit, r"\.ci/isolated"):
                machines.create_lan()
            with self.assertRaisesRegex(SystemExit, r"\.ci/isolated"):
                machines.Namespaces(Path("unused.log"), contextlib.ExitStack())
        start.assert_not_called()

    def test_the_isolated_network_is_accepted(self) -> None:
        with mock.patch("socket.if_nameindex", return_value=[(1, "lo"), (2, "nowhere")]), mock.patch.object(machines, "shell") as shell:
            machines.create_lan("10.0.0.1")
        shell.assert_called_with("ip address add 10.0.0.1/24 dev lan")


class Rival(unittest.TestCase):
    def build(self, version: str) -> Path:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name in rival.PROGRAMS:
            (folder / name).write_text(f"#!/bin/sh\necho Kubernetes {version}\n")
            (folder / name).chmod(0o755)
        return folder

    def setUp(self) -> None:
        self.enterContext(mock.patch.dict(os.environ, {"PATH": str(self.build("v1.34.3")), rival.VARIABLE: ""}))

    def test_the_option_wins_over_the_variable_and_that_over_the_path(self) -> None:
        rival.select()
        self.assertEqual(rival.minor(), 34)
        os.environ[rival.VARIABLE] = str(self.build("v1.38.0"))
        rival.select()
        self.assertEqual(rival.minor(), 38)
        rival.select(self.build("v1.39.0-alpha.1"))
        rival.select()
        self.assertEqual(rival.minor(), 39)

    def test_an_incomplete_or_unversioned_build_is_refused(self) -> None:
        folder = self.build("v0.0.0-master")
        rival.select(folder)
        with self.assertRaisesRegex(SystemExit, "v0.0.0-master"):
            rival.minor()
        (folder / "kube-scheduler").unlink()
        with self.assertRaisesRegex(SystemExit, "lacks kube-scheduler$"):
            rival.select(folder)


if __name__ == "__main__":
    unittest.main()
