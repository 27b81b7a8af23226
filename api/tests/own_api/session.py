"""A cluster on the released data, and a record of its answers in which values that vary between runs are replaced by their meaning."""

import contextlib
import json
import os
import re
import sys
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters, processes
from lab.failure import Failure, require
from lab.https import Connection
from lab.waiting import until

# The released membership has this port.
PORT = 27443
LIMIT_S = 60
REVISION_FIELDS = {"revision", "revisions", "first", "changeRevision", "objectRevision", "lastRevision", "searchedTo", "round", "world", "at", "from", "to", "after", "undone"}


class Session(contextlib.ExitStack):
    def __init__(self, program: str, folder: Path) -> None:
        super().__init__()
        self.program, self.folder, self.started = program, folder, time.time()
        self.last_released: int = json.loads((folder / "expected.json").read_text())["last"]
        # Texts that differ in each run, with the names under which they are recorded.
        self.aliases = {str(folder): "<folder>"}
        # Added to `by_type` of every answer.
        self.varying: list[str] = []
        self.records: list[tuple[str, Any, list[str]]] = []

    def spawn(self, command: str, *flags: str) -> None:
        self.enter_context(processes.running(self.folder / f"{command}.out", self.program, command, *flags))

    def start(self) -> None:
        # As when the answers were recorded, the format level rises by itself.
        os.environ["RECKON_MANUAL_UPGRADE"] = "false"
        # The nodes have no agents and must stay ready. A busy machine must not cause an election.
        flags = ["--agents=0", f"--api-port={PORT}", "--disk-reserve=104857600", "--node-grace=1h", "--election-timeout=1500ms"]
        self.spawn("up", f"--data-dir={self.folder}", f"--archive=file://{self.folder}/archive", *flags)
        self.tls = clusters.client_tls(self.folder / "admin.kubeconfig")
        for name in ["ca.crt", "ca.key"]:
            self.aliases[(self.folder / "pki" / name).read_text()] = f"<{name}>"

    def send(self, request: str, body: Any = None, user: str = "") -> tuple[int, Any]:
        """`request` is a method and a path, which is below /reckon/v1/ unless it is absolute. A stream gives a list of its lines."""
        method, path = request.split()
        headers = {"User-Agent": "check"} | ({"Impersonate-User": user} if user else {})
        with contextlib.closing(Connection(f"127.0.0.1:{PORT}", self.tls, limit_s=90)) as connection:
            response = connection.open(method, path if path[0] == "/" else f"/reckon/v1/{path}", body, headers)
            data = response.readline() if "follow=true" in path else response.read()
        self.aliases[response.headers["Audit-Id"]] = f"<Audit-Id of {request.split('?')[0]}>"
        if response.headers["Content-Type"] != "application/json":
            return response.status, {"type": response.headers["Content-Type"], "magic": data[:8].hex()}
        lines = [json.loads(line) for line in data.splitlines() if line]
        # A replay reports its progress by the clock.
        return response.status, [line for line in lines if line.get("type") != "progress"] if response.chunked else lines[0]

    def do(self, request: str, body: Any = None) -> Any:
        code, answer = self.send(request, body)
        assert code < 300, f"{request}: {answer}"
        return answer

    def wait(self, request: str, is_ready: Callable[[Any], Any]) -> Any:
        answer: Any = None

        def is_answered() -> bool:
            nonlocal answer
            code, answer = self.send(request)
            require(code == 200 and is_ready(answer), f"{code} {answer}")
            return True

        until(request, is_answered, LIMIT_S, tolerated=(Failure,))
        return answer

    def record(self, request: str, body: Any = None, *, by_type: str = "", user: str = "", value: Any = "") -> Any:
        """`value` fills a `{}` in the request. Of the fields in `by_type`, each `NAME` or `PARENT.NAME`, only the type is recorded."""
        code, answer = self.send(request.format(value), body, user)
        # An error's wording may improve.
        self.records.append((request, {"code": code, "body": answer}, [*by_type.split(), *self.varying] if code < 300 else ["message"]))
        return answer

    def record_at_newest_revision(self, request: str) -> None:
        """The revision fills the `{}`. The request is repeated if the cluster wrote meanwhile, as it does to record an access."""
        position = len(self.records)

        def is_recorded_without_a_write() -> bool:
            del self.records[position:]
            before = self.do("GET revision")["revision"]
            self.record(request, value=before)
            return bool(before == self.do("GET revision")["revision"])

        until("a moment without a write", is_recorded_without_a_write, LIMIT_S, tolerated=())

    def answers(self) -> dict[str, Any]:
        events = self.do(f"GET events?from={self.last_released + 1}&limit=1000")["items"]
        writes = [event["first"] for event in events if event["actor"]["kind"] == "user" and event["intentText"] != "record an access"]

        def stable(value: Any, path: str, by_type: list[str]) -> Any:
            if any(path.endswith(f".{name}") for name in by_type) and not isinstance(value, list):
                return f"<{type(value).__name__}>"
            if isinstance(value, dict):
                return {name: stable(inner, f"{path}.{name}", by_type) for name, inner in value.items()}
            if isinstance(value, list):
                return [stable(item, path, by_type) for item in value]
            # The controllers write in between, so a new revision is named by the last write of the scenario that it includes.
            if isinstance(value, int) and path.rpartition(".")[2] in REVISION_FIELDS and value > self.last_released:
                return f"<revision as of write {sum(first <= value for first in writes)}>"
            return self.stable_text(value) if isinstance(value, str) else value

        answers = {}
        for index, (request, answer, by_type) in enumerate(self.records):
            repeats = sum(earlier[0] == request for earlier in self.records[:index])
            answers[f"{request} #{repeats + 1}" if repeats else request] = stable(answer, "", by_type)
        return answers

    def stable_text(self, text: str) -> str:
        for varying, alias in reversed(self.aliases.items()):
            text = text.replace(varying, alias)
        if text.startswith("-----BEGIN"):
            return text.splitlines()[0]
        if re.fullmatch(r"\d{4}-\d\d-\d\dT[\d:.]+Z", text):
            hours = (datetime.fromisoformat(text).timestamp() - self.started) / 3600
            if hours > -0.1:
                return f"<in {round(hours)} h, as {re.sub('[0-9]', '0', text)}>"
        return text
