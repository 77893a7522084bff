"""Tests optimistic and pessimistic transactions with the published Python package `tikv-client`.

They run in one region, then across several regions, and then during splits and leader transfers.
Exits with status 0 only if every response was correct.
"""

import asyncio
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import KILLS, SCHEDULERS, SECONDS, amid_trouble, check, ctl, end
from tikv_client import TransactionClient

ACCOUNTS = [f"py-move-{n}-account".encode() for n in range(4)]


def transactions(client, name):
    keys = [f"py-{name}-{n:02}".encode() for n in range(20)]
    txn = client.begin(pessimistic=False)
    for key in keys:
        txn.put(key, b"1")
    txn.commit()
    txn = client.begin(pessimistic=False)
    check("commit, get", txn.get(keys[7]), b"1")
    check("batch_get", len(dict(txn.batch_get(keys))), 20)
    found = txn.scan(keys[0], end=keys[10], limit=100, include_start=True, include_end=False)
    check("scan", [bytes(key) for key, _ in found], keys[:10])
    txn.delete(keys[0])
    txn.commit()
    one, other = client.begin(pessimistic=False), client.begin(pessimistic=False)
    check("delete", one.get(keys[0]), None)
    one.put(keys[1], b"one")
    other.put(keys[1], b"other")
    one.commit()
    try:
        other.commit()
        sys.exit("two transactions have written one key at the same time")
    except Exception:
        print("  the second of two conflicting commits fails")


def write(client, pairs):
    txn = client.begin(pessimistic=False)
    for key, value in pairs.items():
        txn.put(key, value)
    txn.commit()


def read(client, keys):
    snapshot = client.snapshot(client.current_timestamp(), pessimistic=False)
    return [(key, snapshot.get(key)) for key in keys]


def retry(attempt):
    """Retries an attempt for longer than the 20 s for which an abandoned pessimistic lock lives."""
    began = time.monotonic()
    while True:
        try:
            return attempt()
        except Exception:
            if time.monotonic() - began > 90:
                raise
            time.sleep(0.01)


def add(client, amounts):
    """Adds to several numbers in one pessimistic transaction."""
    txn = client.begin(pessimistic=True)
    for key, amount in sorted(amounts.items()):
        # The lock fails if another transaction commits while this one waits.
        found = retry(lambda: txn.get_for_update(key))
        retry(lambda: txn.put(key, b"%d" % (int(found or 0) + amount)))
    txn.commit()


def teller(number):
    """Transfers money, and counts the transfers in the database. Returns the acknowledged and the other ones."""
    # The package needs an event loop in each thread that uses it.
    asyncio.set_event_loop(asyncio.new_event_loop())
    client, began, done, unknown = TransactionClient.connect(SCHEDULERS), time.monotonic(), 0, 0
    while time.monotonic() - began < (SECONDS if KILLS else 5):
        try:
            add(client, {ACCOUNTS[number]: -1, ACCOUNTS[(number + 1 + done % 3) % 4]: 1, b"py-transfers": 1})
            done += 1
        except Exception:
            if not KILLS:
                raise
            unknown += 1
    return done, unknown


def bank(client):
    with ThreadPoolExecutor() as tellers:
        done, unknown = map(sum, zip(*tellers.map(teller, range(3))))
    *balances, (_, counted) = retry(lambda: read(client, [*ACCOUNTS, b"py-transfers"]))
    check("pessimistic transfers keep the sum", sum(int(value or 0) for _, value in balances), 0)
    check(f"the contended counter has all {done} of them", 0 < done <= int(counted) <= done + unknown, True)


def main():
    client = TransactionClient.connect(SCHEDULERS)
    if not KILLS:
        transactions(client, "one")
        ctl("region", "split", "--txn", "py-four-05", "py-four-15", "py-m")
        print("  transfers across four regions")
        transactions(client, "four")
    amid_trouble("--txn", lambda pairs: write(client, pairs), lambda keys: read(client, keys))
    bank(client)
    end("all transactions right")


main()
