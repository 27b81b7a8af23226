"""Reads manifests through kubectl, so that the tests need no YAML library."""

import gzip
import json
import subprocess
from pathlib import Path
from typing import Any

Json = dict[str, Any]


def parse(yaml: bytes) -> list[Json]:
    objects = subprocess.check_output(["kubectl", "patch", "--local", "-f", "-", "--type=merge", "--patch={}", "-o", "json"], input=yaml)
    return list(json.loads(subprocess.check_output(["jq", "--slurp", "--compact-output", "."], input=objects)))


def read(file: Path) -> list[Json]:
    return parse(gzip.decompress(file.read_bytes()) if file.suffix == ".gz" else file.read_bytes())
