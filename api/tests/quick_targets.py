"""Prints the cargo options that select one package's tests. Reads `cargo metadata` on standard input."""

import json
import os
import sys


def main(wanted: str, options: list[str]) -> None:
    packages = json.load(sys.stdin)["packages"]
    manifest = os.path.abspath(os.path.join(wanted, "Cargo.toml"))
    for package in packages:
        if package["name"] in (wanted, f"reckon-{wanted}") or package["manifest_path"] == manifest:
            break
    else:
        names = ", ".join(sorted(package["name"] for package in packages))
        sys.exit(f"no package {wanted!r}; there are: {names}")
    selection = ["--package", package["name"]]
    if not {"--lib", "--bins", "--test"} & set(options):
        for target in package["targets"]:
            flags = {"lib": ["--lib"], "bin": ["--bins"], "test": ["--test", target["name"]]}
            selection += flags.get(target["kind"][0], []) if target["test"] else []
    print(*selection)


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
