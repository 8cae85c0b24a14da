"""abbreviations.py PROGRAM|--record COMMIT...: see abbreviations.sh."""
import re
import subprocess
import sys
from pathlib import Path
from typing import Iterator

Commands = dict[str, list[str]]  # the options of each command; "" has the global ones
RECORD = Path("cli/released_options.txt")
HEAD = """\
# The ages of options (abbreviations.h). `tests/upgrade/abbreviations.sh --record` writes this file
# after a release. The options after a number N were added by the Nth release.
"""


def output(*command: str) -> str:
    return subprocess.check_output(command, text=True)


def sections(manual: str) -> dict[str, str]:
    general, commands = manual.split("## Options of all commands\n")[1].split("\n## Commands\n")
    return {"": general} | {text.split("\n")[0]: text for text in commands.split("\n### ")[1:]}


def options_in(section: str) -> list[str]:
    lists = re.findall(r"^(?:Options: .*|- `-.*?`:)", section, re.MULTILINE)
    return re.findall(r"--([\w-]+)", " ".join(lists))


def read_sources(commit: str) -> Commands:
    """The first release has no generated manual, but all its commands are tables in C."""
    commands: Commands = {}
    for file in output("git", "grep", "-l", "struct cli_command", commit, "cli/*.c").split():
        text = output("git", "show", file).replace("CODING_OPTIONS", '{ "hex", { "base64",')
        tables = {name: re.findall(r'{ "([\w-]+)",', rows)
                  for name, rows in re.findall(r"cli_option (\w+)\[] = (.*?)};", text, re.DOTALL)}
        if "globals" in tables:
            commands[""] = tables["globals"]
        for row in text.split('{ .name = "')[1:]:
            table = re.search(r"\.options = (\w+)", row)
            commands[row.split('"')[0]] = tables[table[1]] if table else []
    return commands


def read_release(commit: str, aliases: dict[str, str]) -> Commands:
    page = output("git", "ls-tree", "--name-only", commit,
                  "docs/command-line.md", "docs/reference/command-line.md").split()
    if not page:
        return {aliases.get(name, name): found for name, found in read_sources(commit).items()}
    manual = sections(output("git", "show", f"{commit}:{page[-1]}"))
    return {aliases.get(name, name): options_in(text) for name, text in manual.items()}


def record_of(releases: list[Commands]) -> str:
    lines: Commands = {}
    for number, commands in enumerate(releases, 1):
        for name, options in commands.items():
            known = lines.setdefault(name, list(options))
            if added := [option for option in options if option not in known]:
                known += [str(number), *added]
    return HEAD + "".join(" ".join([f"flotilla {name}".strip() + ":", *words]) + "\n"
                          for name, words in sorted(lines.items()))


def spellings(commands: Commands) -> Iterator[tuple[str, str, str]]:
    """Yields the command, the spelling and the option for all that getopt_long() takes."""
    for name, own in commands.items():
        options = own + commands[""]
        for option in options:
            for word in (option[:n + 1] for n in range(len(option))):
                if word == option or sum(other.startswith(word) for other in options) == 1:
                    yield name, word, option


def failures(program: str, releases: list[Commands]) -> Iterator[str]:
    if RECORD.read_text() != record_of(releases):
        yield f"{RECORD} is outdated: run tests/upgrade/abbreviations.sh --record"
    manual = sections(output(program, "help", "--markdown"))
    taken = {spelling for commands in releases for spelling in spellings(commands)}
    shared = taken - set(spellings({name: options_in(text) for name, text in manual.items()}))
    assert ("start", "accept", "accept-panic") in shared
    for name, word, option in sorted(shared):
        # The error for a missing or needless argument names the option. With --help nothing runs.
        is_flag = f"--{option}`" in manual[name] + manual[""]
        line = [*name.split(), "--help", f"--{word}=1" if is_flag else f"--{word}"]
        said = subprocess.run([program, *line], capture_output=True, text=True).stderr
        if f"the option --{option} " not in said:
            yield f"FAILED  {name} --{word} no longer means --{option}: {said}"
    print(f"{len(taken)} spellings, of which {len(shared)} now begin several options")


def main() -> None:
    manual = sections(Path("docs/reference/command-line.md").read_text())
    aliases = {alias: name for name, text in manual.items()
               for alias in re.findall(r"^Alias: `(.*?)`", text, re.MULTILINE)}
    releases = [read_release(commit, aliases) for commit in sys.argv[2:]]
    if sys.argv[1] == "--record":
        RECORD.write_text(record_of(releases))
    else:
        sys.exit("\n".join(failures(sys.argv[1], releases)) or 0)


main()
