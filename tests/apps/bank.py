"""The clients of tests/apps/bank.sh.

    bank.py open | audit NAMESPACE | run SEED PAUSE

A transfer also counts itself in its teller's key, so one that is lost or done twice shows. `run`
prints a line whenever every teller and the auditor have made progress, and ends at SIGTERM.
"""

import os
import random
import signal
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import flotilla

ACCOUNTS = [f"account/{i:06}" for i in range(int(os.environ["BANK_ACCOUNTS"]))]
BALANCE, TELLERS = 100, 3
NOT_DONE = flotilla.Unavailable, flotilla.Aborted
stop = threading.Event()
transfers = [0] * TELLERS  # acknowledged ones
audits = 0


def audit(rows: list[flotilla.Row]) -> list[int]:
    """Checks the total, and returns the counts of the tellers."""
    values = [int(row.value) for row in sorted(rows)]
    balances, counts = values[:-TELLERS], values[-TELLERS:]
    assert len(balances) == len(ACCOUNTS) and min(balances) >= 0, (len(balances), min(balances))
    assert sum(balances) == BALANCE * len(ACCOUNTS), f"the total is {sum(balances)}"
    return counts


def auditor(db: flotilla.Client, pause: float) -> None:
    """Each snapshot must succeed at its first attempt, also through the faults."""
    global audits
    while not stop.wait(pause):
        before = transfers.copy()
        counts = audit(list(db.snapshot().scan(reverse=audits % 2 == 1)))
        assert all(n >= least for n, least in zip(counts, before)), (counts, before)
        audits += 1
        if audits % 4 == 0 and len(ACCOUNTS) < 1000:
            with suppress(*NOT_DONE):  # it commits only if no transfer comes between
                with db.begin() as tx:
                    rows = tx.scan()
                audit(rows)


def teller(db: flotilla.Client, me: int, seed: str, pause: float) -> int:
    """Returns how many transfers were undetermined."""
    dice, undetermined = random.Random(f"{seed}/{me}"), 0

    def transfer(tx: flotilla.Transaction) -> None:
        source, target = dice.sample(ACCOUNTS, 2)
        balance = int(tx.get(source) or b"absent")
        amount = dice.randint(0, balance)
        tx.put(source, str(balance - amount))
        if dice.random() < 0.5:
            tx.add(target, amount)
        else:
            tx.put(target, str(int(tx.get(target) or b"absent") + amount))
        tx.add(f"teller/{me}", 1)

    while not stop.is_set():
        try:
            with suppress(*NOT_DONE):
                db.transaction(transfer)
                transfers[me] += 1
        except flotilla.Undetermined:
            undetermined += 1
        stop.wait(dice.uniform(0, 2 * pause))
    return undetermined


def connect(namespace: str = "bank") -> flotilla.Client:
    return flotilla.connect(namespace=namespace, timeout=30)


def audit_at_rest(namespace: str) -> list[int]:
    return audit(connect(namespace).transaction(lambda tx: tx.scan()))


def run(seed: str, pause: float) -> None:
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    with ThreadPoolExecutor(TELLERS + 1) as pool:
        tellers = [pool.submit(teller, connect(), me, seed, pause) for me in range(TELLERS)]
        reader = pool.submit(auditor, connect(), pause)
        shown = [0] * (TELLERS + 1)
        while not reader.done() and not any(future.done() for future in tellers):
            if all(now > then for now, then in zip([*transfers, audits], shown)):
                shown = [*transfers, audits]
                print("progress", sum(transfers), flush=True)
            time.sleep(0.1)
        stop.set()
    reader.result()
    doubts = [future.result() for future in tellers]
    for count, done, doubt in zip(audit_at_rest("bank"), transfers, doubts):
        assert done <= count <= done + doubt, f"{count} done, {done} acknowledged, {doubt} in doubt"
    print(f"bank: transfers {sum(transfers)}, undetermined {sum(doubts)}, audits {audits}")


match sys.argv[1:]:
    case ["open"]:
        bank = connect()
        for first in range(0, len(ACCOUNTS), 2000):
            with bank.begin() as opening:
                for account in ACCOUNTS[first:first + 2000]:
                    opening.put(account, str(BALANCE))
        for number in range(TELLERS):
            bank.put(f"teller/{number}", "0")
    case ["audit", name]:
        print(sum(audit_at_rest(name)))
    case ["run", first_seed, seconds]:
        run(first_seed, float(seconds))
    case _:
        sys.exit(__doc__)
