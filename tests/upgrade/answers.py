"""answers.py FILE PART RELEASED OTHER...: compares the results of answers.sh in these folders."""
import difflib
import json
import re
import sys
from pathlib import Path
from typing import Any, Iterator

TIME = r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?Z?|\d{8}T\d{6}Z"
ADDRESS = r"127\.0\.0\.1:\d{5}"
ID = r"\b[0-9a-f]{12,}\b"  # also timestamps and versions
FIGURE = r"\b[0-9a-f]{6,}\b(?!\.\d)|\d+(\.\d+)?(e[-+]\d+)?( ?([KMGT]i?B|B|[mun]?s|min|h)\b)?"


def normalise(text: str, marks: str) -> str:
    text = re.sub(ADDRESS, "ADDRESS", re.sub(TIME, "TIME", text))
    return re.sub(" +", " ", re.sub(FIGURE, "N", text)) if "~" in marks else re.sub(ID, "ID", text)


def masked(value: Any, marks: str) -> Any:
    """Returns a JSON value whose scalars are normalised text."""
    if isinstance(value, dict):
        return {name: masked(item, marks) for name, item in value.items()}
    if isinstance(value, list):
        return [masked(item, marks) for item in value]
    return normalise(f'"{value}"' if isinstance(value, str) else json.dumps(value), marks)


def covers(new: Any, old: Any, marks: str) -> bool:
    """An object may have more fields. With the mark +, a list may have more items."""
    if isinstance(old, dict) and isinstance(new, dict):
        return all(name in new and covers(new[name], old[name], marks) for name in old)
    if not (isinstance(old, list) and isinstance(new, list)):
        return bool(new == old)
    if "+" in marks:
        return all(one in new or any(covers(item, one, marks) for item in new) for one in old)
    return len(new) == len(old) and all(covers(*pair, marks) for pair in zip(new, old))


def parse(text: str) -> list[Any]:
    """Returns the JSON objects and lists in a text, and its other lines."""
    items: list[Any] = []
    while text:
        line, _, rest = text.partition("\n")
        try:
            item, end = json.JSONDecoder().raw_decode(text) if line[:1] in ("{", "[") else (line, 0)
        except ValueError:
            item, end = line, 0
        items.append(item)
        text = text[end:].removeprefix("\n") if end else rest
    return items


def is_same(new: str, old: str, marks: str) -> bool:
    ends_alike = new.endswith("\n") == old.endswith("\n")
    now, before = (masked(parse(text), marks) for text in (new, old))
    return "?" in marks or ends_alike and covers(now, before, marks)


def read(folder: Path, number: int, kind: str) -> str:
    return (folder / f"{number}.{kind}").read_bytes().decode(errors="backslashreplace")


def cases(file: Path, part: str) -> Iterator[tuple[int, str]]:
    present = ""
    for number, line in enumerate(file.read_text().split("\n"), 1):
        present = line if line.startswith("[") else present
        if present == f"[{part}]" and line[:1].isdigit():
            yield number, line


def differences(number: int, line: str, released: Path, others: list[Path]) -> Iterator[str]:
    head = line.split()[0]
    wanted, marks = head.rstrip("~+?"), head.lstrip("0123456789")
    old = read(released, number, "out")
    for folder in [released, *others]:
        code, new = read(folder, number, "code").strip(), read(folder, number, "out")
        if code != wanted:
            yield f"{folder.name} exits with {code}: {read(folder, number, 'err')}{new[-600:]}"
        elif not is_same(new, old, marks):
            before, now = (normalise(text, marks).split("\n") for text in (old, new))
            changes = list(difflib.unified_diff(before, now, lineterm="", n=0))[2:]
            shown = [text for text in changes if "+" not in marks or text[0] == "-"] or changes
            yield "\n".join([f"{folder.name} prints something else:", *shown[:20]])


def main() -> None:
    file, released, *others = map(Path, sys.argv[1:2] + sys.argv[3:])
    lines, failures = list(cases(file, sys.argv[2])), 0
    for number, line in lines:
        if found := list(differences(number, line, released, others)):
            print(f"FAILED  {file.name}:{number}: {line}", *found, sep="\n")
            failures += 1
    print(f"{', '.join(other.name for other in others)}: {len(lines)} lines, {failures} failed")
    sys.exit(failures > 0 or not lines)


main()
