"""A read-only registry on the loopback address, from which the nodes pull the conformance suite's images as from a mirror."""

import re
import shutil
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from conformance_images import MANIFEST_TYPE


def serve(blobs: Path, manifests: dict[str, str]) -> str:
    """Serves until the process ends, and returns the URL. `manifests` has the digests by reference."""
    by_tag = {reference.split("/", 1)[1]: digest for reference, digest in manifests.items()}

    class Handler(BaseHTTPRequestHandler):
        def find(self) -> Path | None:
            """Sends the head of the response."""
            asked = re.fullmatch(r"/v2/(.+)/(manifests|blobs)/([\w.:-]+)(\?.*)?", self.path)
            digest = by_tag.get(f"{asked[1]}:{asked[3]}", asked[3]) if asked else ""
            if not (asked and digest.startswith("sha256:") and (blobs / digest).is_file()):
                self.send_error(404)
                return None
            self.send_response(200)
            self.send_header("Content-Type", MANIFEST_TYPE if asked[2] == "manifests" else "application/octet-stream")
            self.send_header("Content-Length", str((blobs / digest).stat().st_size))
            self.send_header("Docker-Content-Digest", digest)
            self.end_headers()
            return blobs / digest

        def do_HEAD(self) -> None:
            self.find()

        def do_GET(self) -> None:
            if path := self.find():
                with path.open("rb") as blob:
                    shutil.copyfileobj(blob, self.wfile)

        def log_message(self, format: str, *args: object) -> None:
            pass

    server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://127.0.0.1:{server.server_port}"


def configure(registries: Path, url: str) -> None:
    """Sends all pulls of a node there, so that an image which must not exist is refused at once. containerd reads this at each pull."""
    (registries / "_default").mkdir(parents=True, exist_ok=True)
    (registries / "_default" / "hosts.toml").write_text(f'server = "{url}"\n\n[host."{url}"]\ncapabilities = ["pull", "resolve"]\n')
