"""Tests `fetch` against a local folder of wheels, `tests` against a script in place of nextest, the build's scripts, and `docs` on a small book."""

import hashlib
import os
import runpy
import shutil
import subprocess
import tempfile
import unittest
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
TABLE = """
waivable = ["other"]
tools.greet = { pypi = ["greet==1"], scripts = { greet = ["-m", "greet"] } }
tools.vital = { pypi = ["greet==2"], required = true }
"""
WHEEL = {
    "greet.py": "print('hello')",
    "greet-1.dist-info/METADATA": "Metadata-Version: 2.1\nName: greet\nVersion: 1\n",
    "greet-1.dist-info/WHEEL": "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n",
    "greet-1.dist-info/RECORD": "",
}


class Tools(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.wheel = self.folder / "greet-1-py3-none-any.whl"
        with zipfile.ZipFile(self.wheel, "w") as wheel:
            for name, text in WHEEL.items():
                wheel.writestr(name, text)
        self.checksum = hashlib.sha256(self.wheel.read_bytes()).hexdigest()
        shutil.copy(HERE / "fetch", self.folder)
        (self.folder / "tools.toml").write_text(TABLE)
        (self.folder / "tools.lock").write_text(f'[greet]\npypi = ["greet==1"]\nsha256."greet==1" = ["{self.checksum}"]\n')

    def call(self, *command: str | Path, **variables: str) -> tuple[int, str]:
        own = {"RECKON_CACHE": "cache", "RECKON_SKIP": "", "RECKON_SKIPPED": "", "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(self.folder)}
        done = subprocess.run(command, cwd=self.folder, env=os.environ | own | variables, capture_output=True, text=True, check=False)
        return done.returncode, done.stderr + done.stdout

    def test_a_moved_cache_works_without_the_source(self) -> None:
        self.assertEqual(self.call("./fetch", "greet"), (0, f"fetching greet\n{self.folder}/cache/bin\n"))
        self.wheel.unlink()
        (self.folder / "cache").rename(self.folder / "moved")
        self.assertEqual(self.call("moved/bin/greet"), (0, "hello\n"))
        self.assertEqual(self.call("./fetch", "greet", RECKON_CACHE="moved"), (0, f"{self.folder}/moved/bin\n"))

    def test_a_tool_that_cannot_be_fetched_fails_unless_it_is_waived(self) -> None:
        with zipfile.ZipFile(self.wheel, "a") as wheel:
            wheel.writestr("added.py", "")
        for tool, waived, code, text in [
            ("greet", "", 1, f"(?s){self.checksum}.*set RECKON_SKIP=greet"),
            ("greet", "other,greet", 0, "cache/bin"),
            ("greet", "gret", 1, "cannot waive 'gret'.*: greet, other"),
            ("vital", "vital", 1, "cannot waive 'vital'"),
            ("vital", "other", 1, "--lock vital"),
        ]:
            status, output = self.call("./fetch", tool, RECKON_SKIP=waived)
            self.assertEqual(status, code, output)
            self.assertRegex(output, text)
            self.assertEqual(list(self.folder.glob("cache/*/greet*")), [])

    def test_an_archive_must_have_its_checksum(self) -> None:
        fetch = runpy.run_path(str(HERE / "fetch"))
        fetch["verify"](self.wheel, self.checksum)
        with self.assertRaisesRegex(fetch["FetchError"], self.checksum):
            fetch["verify"](self.wheel, "0" * 64)

    def test_a_run_ends_with_the_summary_and_what_was_skipped(self) -> None:
        nextest = self.folder / "cargo-nextest"
        nextest.write_text('#!/bin/sh\necho Summary; eval "$3"\n')
        nextest.chmod(0o755)
        helm, etcd = 'echo helm: a >>"$RECKON_SKIPPED"', 'echo etcd: b >>"$RECKON_SKIPPED"'
        for tests, code, text in [
            ("true", 0, r"^Summary\n$"),
            (f"{helm}; {etcd}; {helm}", 0, r"^Summary\nSkipped.*\n  etcd: b\n  helm: a\n$"),
            (f"{helm}; exit 100", 100, r"  helm: a\n$"),
        ]:
            status, output = self.call(HERE / "tests", tests, PATH=f"{self.folder}:{os.environ['PATH']}")
            self.assertEqual(status, code, output)
            self.assertRegex(output, text)

    def test_a_test_that_no_tier_has_run_is_named(self) -> None:
        faults = runpy.run_path(str(HERE / "tiers"))["test_faults"]
        for name, is_ignored, has_run, expected in [
            ("a::b", False, True, []),
            ("a::b", True, True, []),
            ("a::full_b", True, False, []),
            ("a::b", True, False, ["p a::b ran in no tier"]),
            ("disk_full_a::b", False, False, ["p disk_full_a::b ran in no tier"]),
            ("a::full_b", False, True, ["p a::full_b is named as a long test, but lacks #[ignore]"]),
        ]:
            suites = {"p": {"testcases": {name: {"ignored": is_ignored}}}}
            self.assertEqual(list(faults(suites, {f"p {name}"} if has_run else set())), expected)


class Build(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        for name in [".ci/configure", ".cargo/config.toml", "packaging/rocksdb", "rust-toolchain.toml"]:
            self.write(name, (HERE.parent / name).read_text())

    def write(self, name: str, text: str) -> None:
        file = self.root / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)

    def call(self, *command: str, **variables: str) -> str:
        inherited = {name: value for name, value in os.environ.items() if name in ["HOME", "RUSTUP_HOME"]}
        environment = inherited | {"PATH": f"{self.root}/bin:{os.environ['PATH']}"} | variables
        return subprocess.check_output(command, cwd=self.root, env=environment, stderr=subprocess.STDOUT, text=True)

    def test_plain_cargo_has_the_settings_of_make_and_rebuilds_nothing(self) -> None:
        self.write("packaging/rocksdb-prebuilt", "#!/bin/sh\necho '/a \"b\"'\n")
        self.write("Cargo.toml", 'package = { name = "probe", edition = "2024" }\n')
        self.write("build.rs", 'fn main() { println!("cargo:rerun-if-env-changed=RECKON_CONSOLE") }')
        self.write("src/main.rs", 'fn main() { print!(concat!(env!("ROCKSDB_LIB_DIR"), env!("ROCKSDB_STATIC"), env!("RECKON_CONSOLE"))) }')
        make = {"CARGO_TARGET_DIR": f"{self.root}/cache", "RECKON_CONSOLE": "on"}
        self.call(".ci/configure", **make)
        compiled = ["Compiling" in self.call("cargo", "build", **variables) for variables in [make, {}, make]]
        self.assertEqual(compiled, [True, False, False])
        self.assertEqual(self.call("cache/debug/probe"), '/a "b"1on')

    def test_the_build_of_rocksdb_outlasts_a_slow_download(self) -> None:
        shutil.copy(HERE.parent / "Cargo.lock", self.root)
        self.write("bin/cargo", "#!/bin/sh\nsleep 6; mkdir -p target/release/build; touch target/release/build/librocksdb.a\n")
        folder = self.call("packaging/rocksdb", RECKON_CACHE=f"{self.root}/cache").splitlines()[-1]
        self.assertTrue(Path(folder, "librocksdb.a").exists())


@unittest.skipIf({"mdbook", "lychee"} & set(os.environ.get("RECKON_SKIP", "").split(",")), "RECKON_SKIP names mdbook or lychee")
class Docs(unittest.TestCase):
    def setUp(self) -> None:
        self.root = Path(self.enterContext(tempfile.TemporaryDirectory())).resolve()
        shutil.copytree(HERE, self.root / ".ci")
        (self.root / "docs").mkdir()
        shutil.copy(HERE.parent / "docs/book.toml", self.root / "docs")
        (self.root / "docs/SUMMARY.md").write_text("- [A](a.md)\n")
        subprocess.run(["git", "init", "--quiet", self.root], check=True)

    def call(self, files: dict[str, str], *arguments: str, **variables: str) -> tuple[int, str]:
        pages = {"README.md": "# Title\n", "docs/a.md": "# A\n\n[out](../README.md#title)\n"} | files
        for name, text in pages.items():
            (self.root / name).write_text(text)
        done = subprocess.run([".ci/docs", *arguments], cwd=self.root, env=os.environ | variables, capture_output=True, text=True, check=False)
        for name in pages:
            (self.root / name).unlink()
        return done.returncode, done.stderr

    def test_the_check_names_broken_links_and_unlisted_pages(self) -> None:
        for files, code, text in [
            ({}, 0, ""),
            ({"docs/a.md": "# A\n\n[b](b.md)\n"}, 1, "docs/b.md"),
            ({"README.md": "# Title\n\n[a](docs/a.md#gone)\n"}, 1, "a.md#gone"),
            ({"README.md": "# Renamed\n"}, 1, "README.md#title"),
            ({"docs/b.md": "# B\n"}, 1, "SUMMARY.md does not list b.md"),
        ]:
            status, output = self.call(files, "check")
            self.assertEqual(status, code, output)
            self.assertIn(text, output)

    def test_the_book_has_a_search_index_and_links_to_the_sources(self) -> None:
        status, output = self.call({}, "build", "book", RECKON_SOURCE_URL="https://source.invalid/main/")
        self.assertEqual(status, 0, output)
        self.assertIn('href="https://source.invalid/main/README.md#title"', (self.root / "book/a.html").read_text())
        self.assertEqual(len(list(self.root.glob("book/searchindex*"))), 1)


if __name__ == "__main__":
    unittest.main()
