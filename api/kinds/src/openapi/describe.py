#!/usr/bin/env python3
"""Extracts the descriptions of Kubernetes' schemas into descriptions.json.gz.

    describe.py OPENAPI_V3_DIR

OPENAPI_V3_DIR holds kube-apiserver's documents, as for ../schema/compile.py. The result maps each schema's name to its fields'
descriptions, with the schema's own under the empty name. NOTICE credits their authors.
"""

import gzip
import json
import pathlib
import sys


def main(folder: pathlib.Path) -> None:
    table: dict[str, dict[str, str]] = {}
    for path in sorted(folder.glob("*.json.gz")):
        document = json.loads(gzip.decompress(path.read_bytes()))
        for name, schema in document.get("components", {}).get("schemas", {}).items():
            nodes = {"": schema, **schema.get("properties", {})}
            table.setdefault(name, {field: node["description"] for field, node in nodes.items() if "description" in node})
    text = json.dumps(table, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    pathlib.Path(__file__).with_name("descriptions.json.gz").write_bytes(gzip.compress(text.encode(), mtime=0))


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]))
