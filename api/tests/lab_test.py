"""Tests the waits and the check of isolation in lab/."""

import contextlib
import unittest
from pathlib import Path
from unittest import mock

from lab import machines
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


if __name__ == "__main__":
    unittest.main()
