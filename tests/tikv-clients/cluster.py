"""Helpers for the programs that test the Python client: checks, and region changes during their requests.

TINYKV_SCHEDULER holds the scheduler's address, and TINYKV_CTL the path of `tinykv-ctl`. If KILLS is set, the
test that started the cluster kills its stores while the program runs.
"""

import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor

SCHEDULERS = [os.environ["TINYKV_SCHEDULER"]]
KILLS = bool(os.environ.get("KILLS"))
# How long clients run while stores are killed, and how long they retry one operation.
SECONDS = 20


def check(what, found, wanted):
    if found != wanted:
        sys.exit(f"{what}: expected {wanted!r}, but got {found!r}")
    print(f"  {what}")


def ctl(*args):
    """Runs `tinykv-ctl`, and returns what it prints."""
    return subprocess.run([os.environ["TINYKV_CTL"], *args], check=True, capture_output=True, text=True).stdout


def change_regions(kind):
    """Splits regions, and transfers the leadership of each half to another store."""
    for n in range(4):
        ctl("region", "split", kind, f"py-move-{n}")
        region, *peers = ctl("region", "show", kind, f"py-move-{n}").splitlines()
        follower = next(line for line in peers if "leader" not in line)
        ctl("region", "transfer", region.split()[1], follower.split()[-1])


def patiently(ask):
    """Retries an operation, because the Python client may give up before an election has finished."""
    began = time.monotonic()
    while True:
        try:
            return ask()
        except Exception:
            if not KILLS or time.monotonic() - began > SECONDS:
                raise
            time.sleep(0.1)


def amid_trouble(kind, write, read):
    """Repeatedly writes a key in each of four regions, and reads the keys back.

    Meanwhile, stores are killed if KILLS is set. Otherwise regions split and their leaders change.
    """
    if KILLS:
        ctl("region", "split", kind, *(f"py-move-{n}" for n in range(4)))
    with ThreadPoolExecutor() as beside:
        trouble = beside.submit(time.sleep, SECONDS) if KILLS else beside.submit(change_regions, kind)
        turn = 0
        while not trouble.done() or turn < 50:
            pairs = {f"py-move-{n}-{turn}".encode(): f"v{turn}".encode() for n in range(4)}
            patiently(lambda: write(pairs))
            found = patiently(lambda: dict(read(list(pairs))))
            if found != pairs:
                sys.exit(f"{pairs} was just written, but the read returned {found}")
            turn += 1
        trouble.result()
    print(f"  {turn} turns", "while stores are killed" if KILLS else "amid four splits and leader transfers")


def end(words):
    print(f"tikv-client (Python): {words}", flush=True)
    # The client's threads outlive the interpreter, and may crash it during a normal exit.
    os._exit(0)
