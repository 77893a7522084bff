"""Tests raw requests with the published Python package `tikv-client`: put, get, batches, scan and delete.

They run in one region, then across several regions, and then during splits and leader transfers.
Exits with status 0 only if every response was correct.
"""

from cluster import KILLS, SCHEDULERS, amid_trouble, check, ctl, end
from tikv_client import RawClient


def batches(client):
    pairs = {f"py-batch-{n:02}".encode(): f"v{n}".encode() for n in range(20)}
    client.batch_put(pairs)
    check("batch_put, batch_get", dict(client.batch_get(list(pairs))), pairs)
    found = client.scan(b"py-batch-", end=b"py-batch-~", limit=100, include_start=True, include_end=False)
    check("scan", [(bytes(key), bytes(value)) for key, value in found], sorted(pairs.items()))
    client.batch_delete(list(pairs))
    check("batch_delete", list(client.batch_get(list(pairs))), [])


def in_peace(client):
    client.put(b"py-one", b"1")
    check("put, get", client.get(b"py-one"), b"1")
    client.delete(b"py-one")
    check("delete", client.get(b"py-one"), None)
    batches(client)
    ctl("region", "split", "--raw", "py-batch-05", "py-batch-15", "py-m")
    print("  the same requests across four regions")
    batches(client)


def main():
    client = RawClient.connect(SCHEDULERS)
    if not KILLS:
        in_peace(client)
    amid_trouble("--raw", client.batch_put, client.batch_get)
    end("all answers right")


main()
