"""Assembles stand-ins for the conformance suite's images from this machine's programs, as blobs and manifests of a registry.

The suite's own programs, agnhost and sample-apiserver, come from the caller. `e2e.test --list-images` gives the names and tags.
"""

import hashlib
import io
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

MANIFEST_TYPE = "application/vnd.oci.image.manifest.v1+json"
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())

PASSWD = """root:x:0:0:root:/root:/bin/sh
user-defined-in-image:x:1000:1000::/home:/bin/sh
nobody:x:65534:65534:nobody:/home:/bin/false
"""
GROUP = """root:x:0:
user-defined-in-image:x:1000:
group-defined-in-image:x:50000:user-defined-in-image
nogroup:x:65534:
"""
NGINX_CONF = """daemon off;
user nobody nogroup;
pid /run/nginx.pid;
error_log stderr notice;
events {}
http {
    access_log /dev/stdout;
    server {
        listen 80;
        root /usr/share/nginx/html;
    }
}
"""
PAUSE = """#!/bin/sh
trap 'exit 0' TERM INT
while :; do sleep 2147483647 & wait; done
"""
# The image volume test reads this file from a lower layer of the kitten image, and looks for the name of the real base.
OS_RELEASE = 'NAME="Stand-in for Alpine Linux, assembled from Debian packages"\n'


@dataclass(frozen=True)
class Entry:
    """A file, a link or a directory."""

    content: bytes | Path | None = None
    link: str = ""
    mode: int = 0o755


Layer = dict[str, Entry]


@dataclass(frozen=True)
class Programs:
    """The programs that are not looked for in PATH."""

    agnhost: Path
    nginx: Path
    sample_apiserver: Path | None
    etcd: Path | None


@dataclass(frozen=True)
class Recipe:
    layers: list[Callable[[], Layer]]
    config: dict[str, object] = field(default_factory=dict)


def text(content: str, mode: int = 0o644) -> Entry:
    return Entry(content.encode(), mode=mode)


def installed(name: str) -> Path:
    found = shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin:/sbin")
    if not found:
        sys.exit(f"conformance: {name} is not installed; `.ci/packages conformance` installs it")
    return Path(found)


def program(path: str, source: Path, mode: int = 0o755) -> Layer:
    """A program with the shared libraries that it needs. ldd fails for a static one."""
    linked = subprocess.run(["ldd", source], capture_output=True, text=True, check=False).stdout
    if missing := re.findall(r"(\S+) => not found", linked):
        sys.exit(f"conformance: {source} needs libraries that are not installed: {', '.join(missing)}")
    libraries = {library.lstrip("/"): Entry(Path(library)) for library in re.findall(r"(/\S+) \(0x", linked)}
    return libraries | {path: Entry(source, mode=mode)}


def busybox() -> Layer:
    """All directories of programs are one, so that a program is found under the path that any distribution gives it."""
    source = installed("busybox")
    applets = subprocess.check_output([source, "--list"], text=True).split()
    return (
        {f"bin/{applet}": Entry(link="busybox") for applet in applets}
        | program("bin/busybox", source)
        | {path: Entry(link="../bin") for path in ["usr/bin", "usr/sbin"]}
        | {path: Entry() for path in ["home", "mnt", "root", "run", "var/log", "var/run"]}
        | {path: Entry(mode=0o1777) for path in ["tmp", "var/tmp"]}
        | {"sbin": Entry(link="bin"), "etc/passwd": text(PASSWD), "etc/group": text(GROUP)}
    )


def shell() -> Layer:
    """bash is the first `sh` in PATH, because the shell of busybox 1.35 drops variables with names such as `data-1`."""
    return program("usr/local/bin/sh", installed("bash"))


def tools() -> Layer:
    """bash is the shell, because busybox's would run its own nc and ip in place of these."""
    layer = {"bin/sh": Entry(link="bash"), "etc/nsswitch.conf": text("hosts: files dns\n"), "etc/os-release": text(OS_RELEASE)}
    # The wget of Debian's busybox crashes with -T. GNU's would otherwise try 20 times.
    layer["etc/wgetrc"] = text("tries = 1\n")
    for name in ["bash", "curl", "dig", "getent", "hostname", "ip", "nslookup", "printenv", "ss", "wget"]:
        layer |= program(f"bin/{name}", installed(name))
    return layer | program("bin/nc", installed("nc.openbsd"))


def serving_certificate() -> Layer:
    """For agnhost's HTTPS servers. No test verifies it."""
    with tempfile.TemporaryDirectory() as folder:
        request = ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "30", "-subj", "/CN=localhost"]
        files = ["-keyout", "localhost.key", "-out", "localhost.crt"]
        subprocess.run([installed("openssl"), *request, *files], cwd=folder, capture_output=True, check=True)
        return {path.name: text(path.read_text()) for path in Path(folder).iterdir()}


def recipes(programs: Programs) -> dict[str, Recipe]:
    """By the last part of an image's name."""

    def agnhost() -> Layer:
        return program("agnhost", programs.agnhost) | {"agnhost-2": Entry(link="agnhost"), "uploads": Entry()} | serving_certificate()

    def nginx() -> Layer:
        site = {"etc/nginx/nginx.conf": text(NGINX_CONF), "usr/share/nginx/html/index.html": text("<h1>Welcome to nginx!</h1>\n")}
        return program("bin/nginx", programs.nginx) | site | {"var/lib/nginx": Entry(), "var/log/nginx": Entry()}

    def nonewprivs() -> Layer:
        script = text('#!/bin/sh\necho "Effective uid: $(/usr/local/bin/id -u)"\n', 0o755)
        return program("usr/local/bin/id", installed("id"), mode=0o4755) | {"usr/local/bin/nnp": script}

    def web_server(animal: str) -> Recipe:
        page = {"data.json": text(json.dumps({"image": f"{animal}.jpg"}))}
        return Recipe([busybox, tools, agnhost, lambda: page], {"Entrypoint": ["/agnhost"], "Cmd": ["test-webserver"]})

    found = {
        "agnhost": Recipe([busybox, tools, agnhost], {"Entrypoint": ["/agnhost"], "Cmd": ["pause"]}),
        "busybox": Recipe([busybox, shell], {"Cmd": ["sh"]}),
        "glibc-dns-testing": Recipe([busybox, tools], {"Cmd": ["bash"]}),
        "kitten": web_server("kitten"),
        "nautilus": web_server("nautilus"),
        "nginx": Recipe([busybox, nginx], {"Cmd": ["nginx"], "StopSignal": "SIGQUIT"}),
        "nonewprivs": Recipe([busybox, nonewprivs], {"Cmd": ["nnp"]}),
        "nonroot": Recipe([busybox], {"Cmd": ["sh"], "User": "1234"}),
        "pause": Recipe([busybox, lambda: {"pause": text(PAUSE, 0o755)}], {"Entrypoint": ["/pause"], "User": "65535:65535"}),
    }
    if (server := programs.sample_apiserver) and (etcd := programs.etcd):
        found["sample-apiserver"] = Recipe([busybox, lambda: program("sample-apiserver", server)], {"Entrypoint": ["/sample-apiserver"]})
        found["etcd"] = Recipe([busybox, lambda: program("usr/local/bin/etcd", etcd)], {"Cmd": ["etcd"]})
    return found


def pack(layer: Layer) -> bytes:
    parents = {str(parent): Entry() for path in layer for parent in Path(path).parents if parent.name}
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for path, entry in sorted((parents | layer).items()):
            info = tarfile.TarInfo(path)
            info.mode, info.linkname = entry.mode, entry.link
            content = entry.content.read_bytes() if isinstance(entry.content, Path) else entry.content
            if content is None:
                info.type = tarfile.SYMTYPE if entry.link else tarfile.DIRTYPE
            else:
                info.size = len(content)
            tar.addfile(info, None if content is None else io.BytesIO(content))
    return buffer.getvalue()


def assemble(references: list[str], programs: Programs, folder: Path) -> dict[str, str]:
    """Writes each blob under its digest, and returns the digests of the manifests by reference. One without a recipe is left out."""

    def store(media_type: str, content: bytes) -> dict[str, object]:
        digest = f"sha256:{hashlib.sha256(content).hexdigest()}"
        (folder / digest).write_bytes(content)
        return {"mediaType": media_type, "digest": digest, "size": len(content)}

    known, manifests = recipes(programs), {}
    packed: dict[Callable[[], Layer], dict[str, object]] = {}
    for reference in references:
        recipe = known.get(reference.rsplit("/", 1)[-1].split(":")[0])
        if not recipe:
            continue
        for layer in recipe.layers:
            if layer not in packed:
                packed[layer] = store("application/vnd.oci.image.layer.v1.tar", pack(layer()))
        layers = [packed[layer] for layer in recipe.layers]
        # The label gives each tag an image ID of its own, as tests that update an image expect.
        settings = {"Env": ["PATH=/usr/local/bin:/usr/bin:/bin"], "WorkingDir": "/", "Labels": {"stand-in-for": reference}}
        config = {
            "architecture": ARCHITECTURE,
            "os": "linux",
            "config": settings | recipe.config,
            "rootfs": {"type": "layers", "diff_ids": [layer["digest"] for layer in layers]},
        }
        stored = store("application/vnd.oci.image.config.v1+json", json.dumps(config).encode())
        manifest = {"schemaVersion": 2, "mediaType": MANIFEST_TYPE, "config": stored, "layers": layers}
        manifests[reference] = str(store(MANIFEST_TYPE, json.dumps(manifest).encode())["digest"])
    return manifests
