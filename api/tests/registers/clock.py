"""A wall clock for one server's process, by libfaketime. Monotonic time and the machine's clock are unaffected."""

import glob
from pathlib import Path

from lab.failure import Failure

LIBRARY = "/usr/lib/*/faketime/libfaketimeMT.so.1"


class WallClock:
    def __init__(self, file: Path) -> None:
        """`file` holds the offset from the true time."""
        self.file = file
        self.set(0)

    def set(self, offset_s: int) -> None:
        """A running process sees it within two seconds."""
        draft = self.file.with_suffix(".next")
        draft.write_text(f"{offset_s:+}\n")
        draft.replace(self.file)

    def command_prefix(self) -> list[str]:
        """Makes the command that follows use this clock."""
        libraries = glob.glob(LIBRARY)
        if not libraries:
            raise Failure(f"{LIBRARY} is missing: run '.ci/packages test'")

        return [
            "env",
            f"LD_PRELOAD={libraries[0]}",
            f"FAKETIME_TIMESTAMP_FILE={self.file}",
            "FAKETIME_CACHE_DURATION=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
            "FAKETIME_FORCE_MONOTONIC_FIX=0",
            "NO_FAKE_STAT=1",
        ]
