"""Stands in for systemd on a machine of the test. It runs in that machine's namespaces:

  service.py reckon ROLE FLAG…     adds the flags to /etc/reckon/ROLE.toml, as the installation page says, and starts the unit
  service.py systemctl VERB UNIT   start, stop or restart
"""

import json
import os
import socket
import subprocess
import sys
import tomllib
from pathlib import Path

LAUNCHER = Path(__file__).resolve().parents[1] / "launcher.py"
READY_LIMIT_S = 120


def config_file(role: str) -> Path:
    return Path(f"/etc/reckon/{role}.toml")


def configure(role: str, words: list[str]) -> None:
    path = config_file(role)
    settings = tomllib.loads(path.read_text()) if path.exists() else {}
    while words:
        flag, has_value, value = words.pop(0).removeprefix("--").partition("=")
        if has_value:
            settings[flag] = value
        elif words and not words[0].startswith("--"):
            settings[flag] = words.pop(0)
        else:
            settings[flag] = True
    if "config" in settings:
        settings |= tomllib.loads(Path(settings.pop("config")).read_text())
    path.write_text("".join(f"{flag} = {json.dumps(value)}\n" for flag, value in settings.items()))


def launch(verb: str, role: str, *command: str) -> None:
    """The unit's log is ROLE.log in the home directory."""
    subprocess.run([sys.executable, LAUNCHER, verb, Path.home() / role, *command], check=verb == "start")


def start(role: str) -> None:
    """Returns once a server has said that it is ready, as `systemctl start` does."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
        address = f"/run/notify-{os.getpid()}"
        notifications.bind(address)
        notifications.settimeout(READY_LIMIT_S)
        launch("start", role, "env", f"NOTIFY_SOCKET={address}", "reckon", role, "--config", str(config_file(role)))
        while role == "server" and b"READY=1" not in notifications.recv(4096):
            pass


def main() -> str | None:
    match sys.argv[1:]:
        case ["reckon", role, *flags]:
            configure(role, flags)
            start(role)
        case ["systemctl", "start" | "stop" | "restart" as verb, unit]:
            role = unit.removeprefix("reckon-")
            if verb != "start":
                launch("stop", role)
            if verb != "stop":
                start(role)
        case _:
            return __doc__
    return None


if __name__ == "__main__":
    sys.exit(main())
