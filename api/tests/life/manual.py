"""Reads the commands of the manual's pages, and where each is to be run."""

import re
import textwrap
from dataclasses import dataclass, replace
from pathlib import Path

from lab.failure import Failure

DOCS = Path(__file__).resolve().parents[3] / "docs"
FENCE = re.compile(r"^ *```(\w*)\n(.*?)^ *```\n", re.MULTILINE | re.DOTALL)
EACH_SERVER = "each server"


@dataclass(frozen=True)
class Block:
    # The paragraph before the block.
    introduction: str
    text: str

    @property
    def place(self) -> str | None:
        """A machine's name or `EACH_SERVER`, if the introduction ends as in "On `server-1`:"."""
        found = re.search(rf"\b[Oo]n (?:`([\w-]+)`|({EACH_SERVER}))[^.:]*:$", self.introduction)
        return (found[1] or found[2]) if found else None

    def replacing(self, old: str, new: str) -> "Block":
        if old not in self.text:
            raise Failure(f"the manual no longer has {old!r} in: {self.text}")
        return replace(self, text=self.text.replace(old, new))


def blocks(page: str, heading: str, count: int, language: str = "sh") -> list[Block]:
    """All blocks of a section. `count` makes a test fail if the page gains a step that the test would leave out."""
    _, _, rest = (DOCS / page).read_text().partition(f"\n## {heading}\n")
    section = rest.split("\n## ")[0]
    found = []
    for fence in FENCE.finditer(section):
        if fence[1] == language:
            paragraph = section[: fence.start()].strip().split("\n\n")[-1]
            found.append(Block(" ".join(paragraph.split()), textwrap.dedent(fence[2])))
    if len(found) != count:
        raise Failure(f"docs/{page} has {len(found)} blocks of {language} under '{heading}', and the test expects {count}")
    return found
