"""formats.py FILE [--record]: runs the commands of formats.txt, and compares what they print."""
import json
import re
import subprocess
import sys
import textwrap
import time
from typing import Any, Iterator

Format = dict[str, list[str]]  # by "columns", "raw" and "nested"
KINDS = {"-": "", "number": r"-?\d{1,20}(\.\d+)?(e-\d+)?", "boolean": "true|false",
         "json": r'\[]|{}|[\[{]["\d{].*'}


def run(command: str, output: str) -> str:
    """Repeats the command until it succeeds: it may need a heartbeat, or the last one's effect."""
    script = command[2:] if command.startswith("$ ") else f"flotilla -o {output} {command}"
    script = f"N={2 if output == 'json' else 3}; STORE=$(<store$N); {script}"
    deadline = time.monotonic() + 60
    while True:
        done = subprocess.run(["bash", "-c", script], stdin=subprocess.DEVNULL, capture_output=True)
        if done.returncode == 0:
            return done.stdout.decode(errors="replace")
        if time.monotonic() > deadline:
            sys.exit(f"FAILED  {script}: {done.stderr.decode()}")
        time.sleep(0.1)


def paths(value: Any, prefix: str = "") -> Iterator[str]:
    if isinstance(value, list):
        for item in value:
            yield from paths(item, prefix)
    elif isinstance(value, dict):
        for name, item in value.items():
            yield prefix + name
            yield from paths(item, f"{prefix}{name}.")


def kind(cell: str) -> str:
    return next((name for name, pattern in KINDS.items() if re.fullmatch(pattern, cell)), "text")


def fits(was: str, now: str) -> bool:
    """An id in hexadecimal may look like a number."""
    return was in (now, "-") or (was, now) == ("text", "number")


def format_of(json_text: str, raw: str) -> Format:
    value = json.JSONDecoder().raw_decode(json_text)[0]
    rows = value if isinstance(value, list) else [value]
    columns = list(dict.fromkeys(name for row in rows if isinstance(row, dict) for name in row))
    return {"columns": columns, "raw": [kind(cell) for cell in raw.split("\n")[0].split("\t")],
            "nested": sorted(set(paths(value)) - set(columns))}


def differences(old: Format, new: Format) -> Iterator[str]:
    columns = new["columns"]
    if len(new["raw"]) == len(old["raw"]):  # the raw format has none of the new fields
        columns = [name for name in columns if name in old["columns"]]
    if columns[:len(old["columns"])] != old["columns"]:
        yield f"the columns must begin with {old['columns']}, and are {columns}"
    if len(new["raw"]) < len(old["raw"]) or not all(map(fits, old["raw"], new["raw"])):
        yield f"the raw columns must begin with {old['raw']}, and are {new['raw']}"
    if lost := set(old["nested"]) - set(new["nested"]):
        yield f"the JSON lacks {sorted(lost)}"


def run_paragraph(text: str, record: list[str], failures: list[str]) -> None:
    record += re.findall(r"^#.*\n", text, re.MULTILINE)
    steps = re.findall(r"^([^#\s].*)((?:\n  .*)*)", text, re.MULTILINE)
    printed = [[run(line, output) for line, _ in steps] for output in ("json", "raw")]
    for (line, recorded), json_text, raw in zip(steps, *printed):
        record.append(line + "\n")
        if line.startswith("$ "):
            continue
        old: Format = {"columns": [], "raw": [], "nested": []}
        for name, words in re.findall(r"  (\w+): (.*)", recorded):
            old[name] += words.split()
        new = format_of(json_text, raw)
        failures += [f"FAILED  {line}: {difference}" for difference in differences(old, new)]
        for name, found in new.items():
            parts = textwrap.wrap(" ".join(found), 108, break_on_hyphens=False)
            record += [f"  {name}: {part}\n" for part in parts]


def main() -> None:
    record: list[str] = []
    failures: list[str] = []
    with open(sys.argv[1]) as file:
        for paragraph in file.read().split("\n\n"):
            run_paragraph(paragraph, record, failures)
            record.append("\n")
    if sys.argv[2:] == ["--record"]:
        with open(sys.argv[1], "w") as file:
            file.writelines(record[:-1])
    elif failures:
        sys.exit("\n".join(failures))


main()
