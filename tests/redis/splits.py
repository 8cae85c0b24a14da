"""Splits a namespace of the mode redis at random rows, so also inside collections.

    splits.py NAMESPACE COUNT      splits up to five times a second, while others use the keys
"""
import random
import re
import sys
import time

import flotilla


def split_at_random_row(db: flotilla.Client, namespace: str, rng: random.Random,
                        prefix: bytes = b'') -> bool:
    """Gives the new region a random leader. False: it has found no row to split at."""
    letter = rng.choice([b'', bytes([rng.randrange(ord('a'), ord('z'))])])
    scan = db.namespace(namespace).scan
    rows = list(scan(prefix, keys_only=True) if prefix else scan(start=letter, limit=300))
    place, store = rng.random(), rng.random()
    key = rows[int(place * len(rows))][0] if rows else b''
    text = re.split(b'[\x80-\xff]', key)[0].decode()  # JSON has no bytes
    if not text:
        return False
    before = db.admin('region.find', namespace=namespace, key=text)['id']
    region = db.admin('region.split', namespace=namespace, key=text)['new_region']
    if region == before:  # it began there already
        return False
    while not (shown := db.admin('region.show', id=region)).get('leader'):
        time.sleep(0.01)  # its first heartbeat has not arrived
    leader = shown['peers'][int(store * len(shown['peers']))]['store']
    if leader != shown['leader'] and len(shown['peers']) > 1:
        try:
            db.admin('region.transfer_leader', id=region, store=leader)
        except flotilla.InvalidArgument as error:  # the policy may have made the same choice first
            if 'leads the region already' not in str(error):
                raise
    return True


def main() -> None:
    namespace, count, rng = sys.argv[1], int(sys.argv[2]), random.Random(1)
    with flotilla.connect(timeout=60) as db:
        while count > 0:
            count -= split_at_random_row(db, namespace, rng)
            time.sleep(0.2)


if __name__ == '__main__':
    main()
