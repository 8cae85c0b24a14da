"""What the Python programs share: the settings, and the job. ../programs.sh has the rules."""

import os
from pathlib import Path

PORT = int(os.environ["REDIS_PORT"])
URL = f"redis://127.0.0.1:{PORT}"


def is_delayed(number: int) -> bool:
    return number % 5 == 0


def do(number: int) -> int:
    tried = Path(f"tried-{number}")
    if number % 7 == 0 and not tried.exists():
        tried.touch()
        raise RuntimeError("the first attempt fails")
    with open("done", "a") as done:
        done.write(f"{number}\n")
    return number * 2
