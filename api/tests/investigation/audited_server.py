"""One server that a test stops, kills and starts again, with the kubeconfigs of its users."""

import base64
import contextlib
import datetime
import hashlib
import json
import os
import signal
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import clusters, processes
from lab.api import Api
from lab.waiting import until

__all__ = ["SECRETS", "Server", "certificate_id", "now", "quiet_moment", "server", "token_id"]

SECRETS = "/api/v1/namespaces/default/secrets"


def now(offset_s: float = 0) -> str:
    moment = datetime.datetime.now(datetime.UTC) + datetime.timedelta(seconds=offset_s)
    return moment.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def quiet_moment() -> str:
    """A time that is clear of the requests before and after it, although the log's clock is not exactly this one."""
    time.sleep(0.15)
    moment = now()
    time.sleep(0.15)
    return moment


def certificate_id(api: Api) -> str:
    """As Kubernetes' audit log has it."""
    pem = clusters.embedded(api.kubeconfig, "client-certificate")
    return "X509SHA256=" + hashlib.sha256(ssl.PEM_cert_to_DER_cert(pem)).hexdigest()


def token_id(token: str) -> str:
    return "JTI=" + str(json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["jti"])


class Server:
    def __init__(self) -> None:
        self.process: subprocess.Popen[bytes] | None = None
        self.cleanup = contextlib.ExitStack()

    def start(self, *flags: str) -> None:
        command = ["reckon", "server", "--init", "--name=one", "--listen=127.0.0.1:26443", "--data-dir=data", *flags]
        self.process = self.cleanup.enter_context(processes.running(Path("server.log"), *command, stop_with=signal.SIGKILL))
        until("the kubeconfig exists", Path("data/admin.kubeconfig").exists)
        self.admin = Api(Path("data/admin.kubeconfig").resolve())
        until("the server is ready", lambda: self.admin.get("/api/v1/namespaces/default/serviceaccounts/default"))

    def stop(self, number: int = signal.SIGTERM) -> None:
        if self.process:
            self.process.send_signal(number)
            self.process.wait()

    def set_access_history(self, *, is_off: bool) -> None:
        """From the next start on."""
        patch = json.dumps({"spec": {"noAccessHistory": is_off}})
        self.admin.run(f"kubectl patch clustersettings cluster --type merge -p '{patch}'")

    def user(self, name: str, *groups: str) -> Api:
        self.admin.run(f"reckon kubeconfig --user {name} {' '.join(f'--group {it}' for it in groups)} >{name}.conf")
        return Api(Path(f"{name}.conf").resolve())

    def with_token(self, token: str) -> Api:
        """Only for `send` and `get`."""
        return Api(self.admin.kubeconfig, token)


@contextlib.contextmanager
def server(program: str) -> Iterator[Server]:
    """Changes to a temporary directory."""
    os.environ["PATH"] = f"{Path(program).resolve().parent}:{os.environ['PATH']}"
    os.environ["RECKON_DISK_RESERVE"] = "100Mi"
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        own = Server()
        try:
            yield own
        except BaseException:
            print(Path("server.log").read_text()[-3000:])
            raise
        finally:
            own.cleanup.close()
