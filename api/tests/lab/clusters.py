"""Runs `reckon up`, and reads the kubeconfig of a cluster."""

import base64
import contextlib
import re
import ssl
import tempfile
from collections.abc import Iterator
from pathlib import Path

from .processes import running


@contextlib.contextmanager
def up(program: str, folder: Path, *flags: str) -> Iterator[Path]:
    """Runs `reckon up` on a data directory, and gives its kubeconfig."""
    folder.mkdir(parents=True, exist_ok=True)
    with running(folder / "up.log", program, "up", f"--data-dir={folder}", *flags):
        yield folder / "admin.kubeconfig"


def address(kubeconfig: Path) -> str:
    """HOST:PORT of the first server."""
    return str(re.findall(r"https://([\d.:]+)", kubeconfig.read_text())[0])


def embedded(kubeconfig: Path, name: str) -> str:
    """The PEM text of the last field NAME-data."""
    return base64.b64decode(re.findall(rf"{name}-data: (\S+)", kubeconfig.read_text())[-1]).decode()


def anonymous_tls(kubeconfig: Path) -> ssl.SSLContext:
    """Trusts the kubeconfig's CA, and presents no certificate."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(cadata=embedded(kubeconfig, "certificate-authority"))
    return tls


def client_tls(kubeconfig: Path) -> ssl.SSLContext:
    """For a kubeconfig with one embedded client certificate."""
    tls = anonymous_tls(kubeconfig)
    with tempfile.NamedTemporaryFile("w") as file:
        print(embedded(kubeconfig, "client-certificate") + embedded(kubeconfig, "client-key"), file=file, flush=True)
        tls.load_cert_chain(file.name)
    return tls
