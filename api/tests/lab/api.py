"""One user's requests and commands against a cluster."""

import json
import os
import subprocess
import time
from pathlib import Path
from typing import Any

from . import clusters
from .failure import Failure
from .https import MERGE_PATCH, Connection

Json = dict[str, Any]


class Api:
    """For one thread. A token takes the place of the kubeconfig's certificate in `send` and `get`."""

    def __init__(self, kubeconfig: Path, token: str | None = None) -> None:
        tls = clusters.client_tls(kubeconfig) if token is None else clusters.anonymous_tls(kubeconfig)
        self.kubeconfig = kubeconfig
        self.connection = Connection(clusters.address(kubeconfig), tls, limit_s=90)
        self.headers = {} if token is None else {"Authorization": f"Bearer {token}"}
        # Of the last response.
        self.warning = ""
        self.answered_at = 0.0

    def send(self, method: str, path: str, body: Json | None = None) -> Json:
        """Raises `Failure` for a status of 300 or more."""
        # The server may have closed an idle connection, and a failed request leaves it unusable.
        if time.monotonic() - self.answered_at > 1:
            self.connection.close()
        self.answered_at = 0.0

        headers = {"User-Agent": "script"} | (MERGE_PATCH if method == "PATCH" else {}) | self.headers
        response = self.connection.open(method, path, body or None, headers)
        answer = response.read()
        self.warning = response.getheader("Warning", "")
        self.answered_at = time.monotonic()

        if response.status >= 300:
            raise Failure(f"{method} {path}: {response.status} {answer[:400]!r}")
        return dict(json.loads(answer))

    def get(self, path: str) -> Json:
        return self.send("GET", path)

    def run(self, command: str, code: int = 0) -> str:
        """Returns the output and the errors of a shell command, which must exit with `code`."""
        environment = os.environ | {"KUBECONFIG": str(self.kubeconfig)}
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", command], env=environment, capture_output=True, text=True, check=False)
        if done.returncode != code:
            raise Failure(f"{command}: exit code {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr
