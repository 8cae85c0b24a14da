"""A session store: a login ends when it has not been used for $IDLE_SECONDS.

    python3 sessions.py login USER | whoami TOKEN | logout TOKEN
"""
import os
import secrets
import sys

import flotilla

IDLE_SECONDS = float(os.environ.get("IDLE_SECONDS", 1800))


def visit(tx: flotilla.Transaction, token: str) -> bytes | None:
    """Returns the user of a session, and extends it. It cannot undo a concurrent logout."""
    user = tx.get(f"session/{token}")
    if user is not None:
        tx.touch(f"session/{token}", IDLE_SECONDS)
    return user


with flotilla.connect(namespace="app") as db:
    match sys.argv[1:]:
        case ["login", name]:
            token = secrets.token_hex(16)
            db.put(f"session/{token}", name, ttl=IDLE_SECONDS)
            print(token)
        case ["whoami", token]:
            user = db.transaction(lambda tx: visit(tx, token))
            if user is None:
                sys.exit("not logged in")
            print(user.decode())
        case ["logout", token]:
            db.delete(f"session/{token}")
        case _:
            sys.exit(__doc__)
