"""Compares the declarations for ctypes with the C headers. A difference would corrupt memory."""

import ctypes
import re
import subprocess
import unittest
from importlib import metadata, resources
from pathlib import Path

from flotilla import _c

INCLUDE = Path(__file__).parents[2] / "include"
HEADERS = sorted(INCLUDE.glob("flotilla/*.h"))


class Declarations(unittest.TestCase):
    def compile(self, facts: list[str]) -> None:
        self.assertTrue(facts)
        lines = [f'#include "{header}"' for header in HEADERS]
        lines += [f'_Static_assert({fact}, "{fact}");' for fact in facts]
        subprocess.run(["cc", "-fsyntax-only", f"-I{INCLUDE}", "-xc", "-"],
                       input="\n".join(lines), text=True, check=True)

    def test_structs_and_constants(self) -> None:
        facts = []
        for name, item in vars(_c).items():
            if isinstance(item, int):
                facts.append(f"FLOTILLA_{name} == {item}u")
            elif hasattr(item, "_fields_"):
                struct = f"struct flotilla_{name.lower()}"
                facts.append(f"sizeof({struct}) == {ctypes.sizeof(item)}")
                for field, kind in item._fields_:
                    facts.append(f"offsetof({struct}, {field}) == {getattr(item, field).offset}")
                    facts.append(f"sizeof((({struct} *)0)->{field}) == {ctypes.sizeof(kind)}")
        self.compile(facts)

    def test_sizes_of_arguments_and_results(self) -> None:
        text, facts = "".join(header.read_text() for header in HEADERS), []
        for name, kinds in _c.FUNCTIONS.items():
            [(result, rest)] = re.findall(rf"FLOTILLA_API ([\w *]+)flotilla_{name}\(([^)]*)", text)
            arguments = [re.sub(r"\w+$", "", a.strip()) for a in rest.split(",") if a != "void"]
            for c_type, kind in zip([result, *arguments], kinds, strict=True):
                if kind is not None:
                    facts.append(f"sizeof({c_type}) == {ctypes.sizeof(kind)} /* {name} */")
        self.compile(facts)

    def test_the_installed_package_is_typed_and_has_the_version_of_the_library(self) -> None:
        self.assertEqual(metadata.version("flotilla"), _c.lib.flotilla_version().decode())
        self.assertTrue(resources.files("flotilla").joinpath("py.typed").is_file())
