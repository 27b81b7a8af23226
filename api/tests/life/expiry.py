"""Compares the expiry dates in `reckon status`, `reckon doctor` and the metrics with what openssl reads in the certificates."""

import json
import re
from dataclasses import dataclass
from datetime import datetime

from lab.failure import require
from lab.processes import shell

from .cluster import Cluster

METRIC = "reckon_certificate_expiration_timestamp_seconds"


@dataclass(frozen=True)
class Certificate:
    role: str
    name: str
    issuer: str
    serial: str
    expires: str


def certificates_in(pem: str) -> list[str]:
    return re.findall(r"-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----", pem, re.DOTALL)


def describe(role: str, pem: str) -> Certificate:
    lines = shell("openssl x509 -noout -subject -issuer -serial -enddate -nameopt RFC2253 -dateopt iso_8601", pem).splitlines()
    fields = dict(line.split("=", 1) for line in lines)
    return Certificate(
        role=role,
        name=re.findall(r"CN=([^,]+)", fields["subject"])[0],
        issuer=re.findall(r"CN=([^,]+)", fields["issuer"])[0],
        serial=fields["serial"].lower().lstrip("0"),
        expires=fields["notAfter"].replace(" ", "T"),
    )


def check(cluster: Cluster) -> bool:
    """Also fails unless every server uses the record's CAs, and a certificate of the first."""
    authorities = [describe("ca", pem) for pem in cluster.record.authorities]
    reported = {it["name"]: it.get("certificates", []) for it in cluster.status()["members"]}
    text = cluster.run("reckon status")
    # The exit code 4 stands for findings, which other checks may have on a busy machine.
    rows = json.loads(cluster.run("reckon doctor -o json || [ $? = 4 ]"))["cluster"]
    healthy = [it["message"] for it in rows if it["check"] == "certificates" and it["result"] == "ok"]
    for server in cluster.servers:
        own = describe("server", (server.data / "pki/server.crt").read_text())
        require(own.issuer == authorities[0].name, f"{server.name} has {own}")
        listed = [Certificate(it["role"], it["name"], it["issuer"], it["serial"], it["expires"]) for it in reported[server.name]]
        require(listed == [*authorities, own], f"{server.name} reports {listed} in place of {[*authorities, own]}")
        metrics = cluster.run(f"kubectl get --raw /metrics --server https://{server.ip}:6443 | grep {METRIC}").splitlines()
        for it in listed:
            seconds = int(datetime.fromisoformat(it.expires).timestamp())
            series = f'{METRIC}{{role="{it.role}",name="{it.name}",serial="{it.serial}"}} {seconds}'
            require(series in metrics, f"{server.name} lacks {series}: {metrics}")
        require(f"  {own.expires}  {own.name}, issued by {own.issuer}" in text.splitlines(), f"the status lacks {own}: {text}")
        require(f"{own.name}'s certificate is valid until {own.expires}" in healthy, f"doctor lacks {own}: {healthy}")
    for it in authorities:
        require(f"  {it.expires}  CA {it.name}" in text.splitlines(), f"the status lacks {it}: {text}")
        require(f"the servers' CA {it.name} is valid until {it.expires}" in healthy, f"doctor lacks {it}: {healthy}")
    return True
