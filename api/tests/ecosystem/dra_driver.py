"""The node plugin of the DRA driver d.test: dra_driver.py SOCKET CDI_DIR. A prepared claim is a CDI file that sets $CLAIM to its name.

It encodes its few messages itself, so it shares no definitions with the agent.
"""

import concurrent.futures
import importlib
import json
import pathlib
import sys

grpc = importlib.import_module("grpc")
SOCKET, CDI = sys.argv[1], pathlib.Path(sys.argv[2])
MAX_FIELD_BYTES = 127


def field(number: int, value: bytes) -> bytes:
    assert len(value) <= MAX_FIELD_BYTES
    return bytes([number << 3 | 2, len(value)]) + value


def fields(message: bytes) -> dict[int, bytes]:
    return {message[0] >> 3: message[2 : 2 + message[1]]} | fields(message[2 + message[1] :]) if message else {}


def prepare(request: bytes, _context: object) -> bytes:
    claim = fields(fields(request)[1])
    name = claim[3].decode()
    device = {"name": name, "containerEdits": {"env": [f"CLAIM={name}"]}}
    (CDI / f"{name}.json").write_text(json.dumps({"cdiVersion": "0.5.0", "kind": "d.test/claim", "devices": [device]}))
    return field(1, field(1, claim[2]) + field(2, field(1, field(4, f"d.test/claim={name}".encode()))))


def unprepare(request: bytes, _context: object) -> bytes:
    claim = fields(fields(request)[1])
    (CDI / f"{claim[3].decode()}.json").unlink(missing_ok=True)
    return field(1, field(1, claim[2]) + field(2, b""))


def serve(service: str, **methods: object) -> object:
    return grpc.method_handlers_generic_handler(service, {name: grpc.unary_unary_rpc_method_handler(it) for name, it in methods.items()})


info = field(1, b"DRAPlugin") + field(2, b"d.test") + field(4, b"v1.DRAPlugin")
services = [
    serve("pluginregistration.Registration", GetInfo=lambda *_: info, NotifyRegistrationStatus=lambda *_: b""),
    serve("k8s.io.kubelet.pkg.apis.dra.v1.DRAPlugin", NodePrepareResources=prepare, NodeUnprepareResources=unprepare),
]
server = grpc.server(concurrent.futures.ThreadPoolExecutor(), services)
server.add_insecure_port(f"unix:{SOCKET}")
server.start()
server.wait_for_termination()
