"""Tests that the Python client keeps working after a restart of the whole cluster, although one store stays down.

It starts a cluster of its own, from the programs beside TINYKV_CTL.
"""

import contextlib
import os
import socket
import subprocess
import tempfile
import time
from pathlib import Path

from cluster import check, end
from tikv_client import RawClient

PROGRAMS = Path(os.environ["TINYKV_CTL"]).parent


def reserve_address(stack):
    """Returns an address that no other connection takes while its server is down."""
    reserved = stack.enter_context(socket.socket())
    reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    reserved.bind(("127.0.0.1", 0))
    return f"127.0.0.1:{reserved.getsockname()[1]}"


def until(attempt, *args):
    deadline = time.monotonic() + 60
    while time.monotonic() < deadline:
        with contextlib.suppress(Exception):
            return attempt(*args)
        time.sleep(0.1)
    return attempt(*args)


def main(stack):
    folder = stack.enter_context(tempfile.TemporaryDirectory())
    scheduler, *stores = (reserve_address(stack) for _ in range(4))

    def start(program, address, *flags):
        command = [PROGRAMS / program, "--addr", address, "--path", f"{folder}/{address}", *flags]
        process = subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        stack.enter_context(process)
        stack.callback(process.kill)
        return process

    def start_store(store):
        return start("tinykv-server", store, "--scheduler", scheduler, "--status-addr=")

    def wait_for_ctl(*args):
        command = [PROGRAMS / "tinykv-ctl", "--scheduler", scheduler, *args]
        until(lambda: subprocess.run(command, check=True, capture_output=True))

    processes = [start("tinyscheduler-server", scheduler), start_store(stores[0])]
    # The first store to register has the region's first voter.
    wait_for_ctl("store", "1")
    processes += [start_store(store) for store in stores[1:]]
    wait_for_ctl("status")
    client = RawClient.connect([scheduler])
    until(lambda: client.put(b"key", b"value"))
    for process in processes:
        process.kill()
        process.wait()
    start("tinyscheduler-server", scheduler)
    wait_for_ctl("region", "list")
    # Both clients look up the region while no leader has reported.
    clients = {"an old": client, "a new": RawClient.connect([scheduler])}
    for client in clients.values():
        with contextlib.suppress(Exception):
            client.get(b"key")
    for store in stores[1:]:
        start_store(store)
    for name, client in clients.items():
        check(f"{name} client reads after the restart", until(client.get, b"key"), b"value")


with contextlib.ExitStack() as resources:
    main(resources)
end("works after a restart of the cluster")
