"""The application's programs. Pods run this file with the host's Python.

  programs.py web                       answers lines, after a slow start
  programs.py webhook PEM               allows every admission review
  programs.py ask LOG NAME=KIND:HOST…   asks each target steadily, and logs `TIME NAME ok|failed DETAIL` for each request
"""

import contextlib
import http.server
import json
import os
import signal
import socket
import socketserver
import ssl
import struct
import sys
import threading
import time
import uuid

WEB_PORT = 8080
NODE_PORT = 30080
DATABASE_PORT = 5432
WEBHOOK_PORT = 9443
SLOW_START_S = 6
REQUEST_TIMEOUT_S = 3
stopping = threading.Event()


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True
    request_queue_size = 128

    def start(self) -> None:
        threading.Thread(target=self.serve_forever, daemon=True).start()


class Web(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        with contextlib.suppress(OSError):
            for _ in self.rfile:
                self.wfile.write(b"closing\n" if stopping.is_set() else b"open\n")


class Webhook(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        review["response"] = {"uid": review.pop("request")["uid"], "allowed": True, "warnings": ["reviewed"]}
        body = json.dumps(review).encode()
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Client:
    """The kinds are `new`, `kept` and `nodeport` for the web tier, `row` and `keptrow` for a database, and `intrude`."""

    def __init__(self, kind: str, host: str) -> None:
        self.kind = kind
        self.host = host
        self.address = ""
        self.connection: socket.socket | None = None

    def connect(self, port: int) -> socket.socket:
        return socket.create_connection((socket.gethostbyname(self.host), port), REQUEST_TIMEOUT_S)

    def close(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def get(self) -> str:
        self.connection = self.connection or self.connect(NODE_PORT if self.kind == "nodeport" else WEB_PORT)
        self.connection.sendall(b"\n")
        answer = self.connection.recv(99)
        if not answer:
            raise ConnectionError("closed")
        if answer == b"closing\n":
            self.close()
        return "-"

    def insert(self) -> str:
        """Returns the row once it is committed."""
        if not self.connection:
            self.connection = self.connect(DATABASE_PORT)
            exchange(self.connection, b"", b"\0\3\0\0user\0postgres\0\0")
        row = uuid.uuid4().hex
        exchange(self.connection, b"Q", f"insert into rows values ('{row}')\0".encode())
        return row

    def intrude(self) -> str:
        with contextlib.suppress(OSError):
            self.address = socket.gethostbyname(self.host)
        # Often enough to find a short gap in the rules.
        for _ in range(20 if self.address else 0):
            with contextlib.suppress(TimeoutError), socket.create_connection((self.address, DATABASE_PORT), 0.05):
                return self.address
        raise TimeoutError

    def run(self, name: str, log: int) -> None:
        request = {"row": self.insert, "keptrow": self.insert, "intrude": self.intrude}.get(self.kind, self.get)
        while True:
            begin = time.time()
            try:
                outcome = f"ok {request()}"
            except OSError as error:
                outcome = f"failed {error}"
                self.close()
            os.write(log, f"{begin:.3f} {name} {outcome}\n".encode())
            if not self.kind.startswith("kept"):
                self.close()
            time.sleep({"row": 1, "intrude": 0.02}.get(self.kind, 0.25))


def exchange(connection: socket.socket, kind: bytes, body: bytes) -> None:
    """Sends a message of PostgreSQL's protocol, and reads until the server is ready for the next."""
    connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)
    with connection.makefile("rb") as answers:
        while len(header := answers.read(5)) == 5:
            content = answers.read(struct.unpack("!I", header[1:])[0] - 4)
            if header.startswith(b"E"):
                raise ConnectionError(content.split(b"\0M")[-1].split(b"\0")[0].decode())
            if header.startswith(b"Z"):
                return
    raise ConnectionError("closed")


def main() -> None:
    # A handler is not enough: it never runs if a thread that is just starting takes the signal while the main thread waits.
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    match sys.argv[1:]:
        case ["web"]:
            time.sleep(SLOW_START_S)
            Server(("", WEB_PORT), Web).start()
        case ["webhook", pem]:
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            tls.load_cert_chain(pem)
            server = Server(("", WEBHOOK_PORT), Webhook)
            server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
            server.start()
        case ["ask", path, *targets]:
            log = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
            for target in targets:
                name, address = target.split("=")
                threading.Thread(target=Client(*address.split(":")).run, args=(name, log), daemon=True).start()
    signal.sigwait({signal.SIGTERM})

    # Clients with kept connections are told to leave.
    stopping.set()
    time.sleep(2)


if __name__ == "__main__":
    main()
