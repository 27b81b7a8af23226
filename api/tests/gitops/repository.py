"""A repository that Argo CD reads, and a developer's clone of it."""

import json
from pathlib import Path

from gitops.cluster import Json, must


class Repository:
    def __init__(self, folder: Path, name: str) -> None:
        self.url = f"git://127.0.0.1/{name}"
        self.clone = folder / "clones" / name
        must(f"git init -q --bare -b main git/{name}; git init -q -b main {self.clone}", folder)
        self.git(f"remote add origin {folder}/git/{name}; git config user.name dev; git config user.email dev@example.com")

    def git(self, arguments: str) -> str:
        return must(f"git {arguments}", self.clone)

    def write(self, path: str, manifest: Json) -> None:
        file = self.clone / path
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(json.dumps(manifest, indent=2) + "\n")

    def remove(self, path: str) -> None:
        (self.clone / path).unlink()

    def commit(self, subject: str) -> str:
        """Returns the whole hash. Argo CD sees the commit only after `push`."""
        return self.git(f"add --all; git commit -q -m '{subject}'; git rev-parse HEAD")

    def revert(self, commit: str) -> None:
        self.git(f"revert --no-edit {commit}")

    def push(self) -> None:
        self.git("push -q -u origin main")
