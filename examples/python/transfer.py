"""Moves money between two accounts: both change or neither, and none is overdrawn.

    python3 transfer.py FROM TO AMOUNT
"""
import sys

import flotilla


def transfer(tx: flotilla.Transaction, source: str, target: str, amount: int) -> int:
    balance = int(tx.get(f"account/{source}") or 0)
    if balance < amount:
        raise ValueError(f"{source} has only {balance}")
    tx.put(f"account/{source}", str(balance - amount))
    tx.add(f"account/{target}", amount)
    return balance - amount


match sys.argv[1:]:
    case [source, target, amount] if amount.isdecimal() and source != target:
        with flotilla.connect(namespace="app") as db:
            try:
                # If another client changes the balance meanwhile, transfer() runs again.
                left = db.transaction(lambda tx: transfer(tx, source, target, int(amount)))
            except ValueError as error:
                sys.exit(str(error))
        print(f"{source} has {left} left")
    case _:
        sys.exit(__doc__)
