"""One client's requests to one server: compare-and-swap writes, gets and paged lists. Each is recorded before it is sent."""

import itertools
import random
import time
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from lab.https import Connection

from .objects import (
    BULK,
    SHARED_KEYS,
    Collection,
    Labels,
    collection_of,
    path_of,
    revision_of,
    version_of,
)
from .record import EVERYTHING, LABEL_SELECTORS, Delete, Get, List, Put, Record, Request

# The store keeps an object of this size in a blob file, and a small one in a table.
PADDING = {"padding": "x" * 2_000}


@dataclass
class Shared:
    """The state that all clients have in common."""

    record: Record = field(default_factory=Record)
    # The revision of each register that a client saw last, which the next write expects.
    known: dict[str, int | None] = field(default_factory=dict)
    # For each server, when its last acknowledged write began.
    last_write: dict[str, float] = field(default_factory=dict)
    # For values and keys that are used only once.
    numbers: "itertools.count[int]" = field(default_factory=itertools.count)


def draw_labels(choices: random.Random) -> Labels:
    labels = {"reg": "y"}
    for name, values in (("tier", ["a", "b", "c"]), ("zone", ["", "x"])):
        if choices.random() < 0.7:
            labels[name] = choices.choice(values)
    # Around the most labels that the store indexes for one object.
    if choices.random() < 0.1:
        labels |= {f"many{number}": "y" for number in range(choices.randint(29, 34))}
    return labels


class Client:
    def __init__(self, shared: Shared, server: str, connection: Connection, choices: random.Random) -> None:
        self.shared = shared
        self.server = server
        self.connection = connection
        self.choices = choices
        # The bulk registers that this client has created and may still change.
        self.own_keys: list[str] = []

    def write_shared(self) -> Request:
        key = self.choices.choice(SHARED_KEYS)
        expects = self.shared.known.get(key)
        if expects and self.choices.random() < 0.1:
            return self.delete(key, expects)
        return self.put(key, expects, draw_labels(self.choices))

    def write_bulk(self) -> Request:
        """Three creations for each change and each deletion. After a write with an unknown outcome, the register is left alone."""
        draw = self.choices.random()
        if self.own_keys and draw < 0.4:
            key = self.own_keys.pop(self.choices.randrange(len(self.own_keys)))
        else:
            key = f"{BULK.prefix}{next(self.shared.numbers)}"

        expects = self.shared.known.get(key)
        if expects and draw < 0.2:
            return self.delete(key, expects)

        put = self.put(key, expects, {})
        if put.has_succeeded:
            self.own_keys.append(key)
        return put

    def put(self, key: str, expects: int | None, labels: Labels) -> Request:
        put = Put(server=self.server, start=time.monotonic(), key=key, expects=expects, value=str(next(self.shared.numbers)), labels=labels)
        self.shared.record.requests.append(put)
        collection = collection_of(key)
        body = collection.document(key, labels, put.value)
        if self.choices.random() < 0.25:
            body["metadata"]["annotations"] = PADDING

        if expects:
            body["metadata"]["resourceVersion"] = str(expects)
            stored = self.send(put, "PUT", path_of(key), body)
        else:
            stored = self.send(put, "POST", collection.path(), body)

        if put.has_succeeded:
            put.revision = revision_of(stored)
            self.shared.known[key] = put.revision
            self.shared.last_write[self.server] = put.start
        return put

    def delete(self, key: str, expects: int) -> Request:
        delete = Delete(server=self.server, start=time.monotonic(), key=key, expects=expects)
        self.shared.record.requests.append(delete)
        self.send(delete, "DELETE", path_of(key), {"preconditions": {"resourceVersion": str(expects)}})
        if delete.code in (200, 404):
            self.shared.known[key] = None
        return delete

    def get(self) -> Request:
        get = Get(server=self.server, start=time.monotonic(), key=self.choices.choice(SHARED_KEYS))
        self.shared.record.requests.append(get)
        item = self.send(get, "GET", path_of(get.key))
        if get.has_succeeded:
            get.found = version_of(item)
            get.revision = get.found.revision
        if get.is_answered:
            self.shared.known[get.key] = get.revision
        return get

    def list_latest(self) -> Request:
        return self.list_by_label(may_be_stale=False)

    def list_any(self) -> Request:
        return self.list_by_label(may_be_stale=True)

    def list_by_label(self, may_be_stale: bool) -> Request:
        collection = collection_of(self.choices.choice(SHARED_KEYS))
        selector = self.choices.choice(LABEL_SELECTORS)
        options = "&resourceVersion=0" if may_be_stale else self.choices.choice(["", "", "&limit=2"])
        path = f"{collection.path(is_cluster_wide=self.choices.random() < 0.5)}?labelSelector={quote(selector)}{options}"

        request = List(server=self.server, start=time.monotonic(), collection=collection, selector=selector, may_be_stale=may_be_stale)
        self.shared.record.requests.append(request)
        page = self.send(request, "GET", path)
        while request.has_succeeded:
            request.revision = request.revision or revision_of(page)
            request.found += map(version_of, page["items"])
            token = page["metadata"].get("continue")
            # A list with too many items is wrong already, and might never end.
            if not token or len(request.found) > len(SHARED_KEYS):
                break
            page = self.send(request, "GET", f"{path}&continue={quote(token)}")
        return request

    def list_all(self, collection: Collection) -> Request:
        request = List(server=self.server, start=time.monotonic(), collection=collection, selector=EVERYTHING)
        self.shared.record.requests.append(request)
        page = self.send(request, "GET", collection.path())
        if request.has_succeeded:
            request.revision = revision_of(page)
            request.found = [version_of(item) for item in page["items"] if collection.has_register(item["metadata"]["name"])]
        return request

    def send(self, request: Request, method: str, path: str, body: object = None) -> Any:
        response = self.connection.request(method, path, body)
        request.end = time.monotonic()
        request.code = response.code
        return response.body
