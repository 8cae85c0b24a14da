"""Keeps a copy of the keys below config/, and prints it after each change.

    python3 follow_config.py
"""
import sys
import time

import flotilla


def follow(db: flotilla.Client) -> None:
    # Watch first, then read: no change can fall between the two.
    with db.watch("config/") as changes:
        rows = list(db.cas_scan("config/"))
        config = {row.key: row.value for row in rows}
        scanned = {row.key: row.version for row in rows}
        print(config, flush=True)
        for event in changes:
            if event.version <= scanned.get(event.key, 0):
                continue  # the scan has seen this change
            if event.value is None:
                config.pop(event.key, None)
            else:
                config[event.key] = event.value
            print(config, flush=True)


with flotilla.connect(namespace="app") as db:
    while True:
        try:
            follow(db)
        except (flotilla.Unavailable, flotilla.ChangesMissed) as error:
            print("starting again:", error, file=sys.stderr)
            time.sleep(1)
