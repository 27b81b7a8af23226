"""Tests the conformance runner with scripts in place of Reckon, kubectl and the suite, and its registry with real images."""

import hashlib
import json
import os
import subprocess
import sys
import tarfile
import tempfile
import unittest
from io import BytesIO
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import ProxyHandler, build_opener

import conformance_images
import conformance_registry
import conformance_suite

RECKON = "#!/bin/sh\necho started >>clusters\necho 'ready: mock'\nexec sleep 60\n"
# A test fails while a file has its last letter as its name.
E2E = r"""#!/bin/sh
name=$(echo "$@" | sed 's/.* \(.\)\$ .*/\1/')
printf %s "$name" >>ran
[ ! -e "$name" ] || { echo '  [FAILED] told to'; exit 1; }
echo 'SUCCESS! -- 1 Passed |'
"""
# Answers a dry run as Ginkgo does.
LISTER = """#!/usr/bin/env python3
import json, re, sys
flags = dict(flag.split("=", 1) for flag in sys.argv if "=" in flag)
states = {name: "passed" if re.search(flags["--ginkgo.focus"], name) else "skipped" for name in ["a [Conformance]", "b [FeatureGate:B]"]}
specs = [{"LeafNodeType": "It", "ContainerHierarchyTexts": ["[sig-x]"], "LeafNodeText": name, "State": state} for name, state in states.items()]
with open(flags["--ginkgo.json-report"], "w") as report:
    json.dump([{"SpecReports": specs}], report)
"""


class Runner(unittest.TestCase):
    def test_parts_resume_and_only_failures_run_again(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, script in {"reckon": RECKON, "e2e": E2E}.items():
            (folder / name).write_text(script)
            (folder / name).chmod(0o755)
        (folder / "list").write_text("[sig-x] a\n[sig-x] b\n[sig-y] [Serial] c\n[sig-y] d\t3\n")
        (folder / "b").touch()

        def run(*flags: str) -> tuple[int, str, int, str]:
            """The exit code, the tests that ran, the clusters that started, and the summary's last line."""
            for record in ["ran", "clusters"]:
                (folder / record).write_text("")
            fixed = ["--reckon=./reckon", "--e2e=./e2e", "--kubectl=true", "--list=list", "--logs=.", "--jobs=1", "--timeout=9"]
            command = [sys.executable, str(Path(__file__).resolve().with_name("conformance_suite.py")), *fixed, *flags]
            code = subprocess.run(command, cwd=folder, env=os.environ | {"RECKON_UP": ""}, capture_output=True, check=False).returncode
            last = (folder / "summary.txt").read_text().splitlines()[-1].removeprefix("conformance: ")
            return code, (folder / "ran").read_text(), len((folder / "clusters").read_text().split()), last

        self.assertEqual(run("--part=1/2"), (0, "ac", 2, "2 of 4 passed, and 2 have not run"))
        self.assertEqual(run("--focus=b$"), (1, "b", 1, "2 of 4 passed, and 1 have not run"))
        self.assertEqual(run("--run=new"), (1, "d", 1, "3 of 4 passed"))
        self.assertIn("failed: [sig-x] b\n    told to\n", (folder / "summary.txt").read_text())
        (folder / "b").unlink()
        self.assertEqual(run(), (0, "b", 1, "4 of 4 passed"))
        self.assertIn("flaky, passed after it failed on the same build: [sig-x] b", (folder / "summary.txt").read_text())
        self.assertEqual(run(), (0, "", 0, "4 of 4 passed"))
        self.assertEqual(run("--part=3/2")[:3], (2, "", 0))

    def test_another_suite_is_listed_beside_the_conformance_tests(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (folder / "e2e").write_text(LISTER)
        (folder / "e2e").chmod(0o755)
        for suite, expected in [(conformance_suite.CONFORMANCE, "a [Conformance]"), ("FeatureGate:B", "b [FeatureGate:B]")]:
            listing = conformance_suite.list_tests(str(folder / "e2e"), suite, folder)
            self.assertEqual(listing.read_text(), f"[sig-x] {expected}\n")

    def test_only_the_test_of_compaction_gets_a_retention_and_a_writer(self) -> None:
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        scripts = {"reckon": RECKON.replace("echo started", 'echo "$*"'), "e2e": E2E, "kubectl": '#!/bin/sh\necho "$1 $KUBECONFIG" >>calls\n'}
        for name, script in scripts.items():
            (folder / name).write_text(script)
            (folder / name).chmod(0o755)
        (folder / "list").write_text("[sig-x] a\n[sig-x] if it has been compacted away b\n")

        flags = ["--reckon=./reckon", "--e2e=./e2e", "--kubectl=./kubectl", "--list=list", "--logs=.", "--jobs=1", "--timeout=9"]
        command = [sys.executable, str(Path(__file__).resolve().with_name("conformance_suite.py")), *flags]
        subprocess.run(command, cwd=folder, env=os.environ | {"RECKON_UP": "--agents 2"}, capture_output=True, check=True)

        self.assertEqual((folder / "ran").read_text(), "ab")
        clusters = (folder / "clusters").read_text().splitlines()
        self.assertEqual([it.partition("--agents 2")[2] for it in clusters], ["", " --history-retention 10s"])
        calls = [it.split() for it in (folder / "calls").read_text().splitlines()]
        second = [cluster for verb, cluster in calls if verb == "get"][1]
        self.assertEqual({cluster for verb, cluster in calls if verb == "annotate"}, {second})


class Registry(unittest.TestCase):
    def test_each_tag_has_its_own_image_and_others_are_not_found(self) -> None:
        blobs = Path(self.enterContext(tempfile.TemporaryDirectory()))
        references = [f"registry.test/suite/{image}" for image in ["nonewprivs:1", "nonewprivs:2", "perl:5", "sample-apiserver:1"]]
        programs = conformance_images.Programs(Path("unused"), Path("unused"), None, None)
        url = conformance_registry.serve(blobs, conformance_images.assemble(references, programs, blobs))

        def get(path: str) -> bytes:
            with build_opener(ProxyHandler({})).open(f"{url}/v2/suite/{path}") as response:
                return bytes(response.read())

        first, second = (json.loads(get(f"nonewprivs/manifests/{tag}?ns=registry.test")) for tag in "12")
        self.assertNotEqual(first["config"], second["config"])
        digest = first["layers"][-1]["digest"]
        layer = get(f"nonewprivs/blobs/{digest}")
        self.assertEqual(f"sha256:{hashlib.sha256(layer).hexdigest()}", digest)
        with tarfile.open(fileobj=BytesIO(layer)) as tar:
            self.assertEqual(tar.getmember("usr/local/bin/id").mode, 0o4755)
        for path in ["nonewprivs/manifests/3", "perl/manifests/5", "sample-apiserver/manifests/1", "nonewprivs/blobs/.."]:
            with self.assertRaisesRegex(HTTPError, "404"):
                get(path)


if __name__ == "__main__":
    unittest.main()
