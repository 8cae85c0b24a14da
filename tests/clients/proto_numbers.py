"""Compares the names and numbers of proto/wirepb.proto with the C and with the manual.

    proto_numbers.py LIBFLOTILLA
"""
import ctypes
import re
import sys
import unittest
from pathlib import Path
from typing import Dict

ROOT = Path(__file__).resolve().parents[2]
LIBRARY = ctypes.CDLL(sys.argv.pop(1))
LIBRARY.flotilla_code_name.restype = ctypes.c_char_p
CLASSES = ['ok', 'retry', 'route', 'final', 'undetermined']  # in the order of enum flotilla_class

# What only nodes use, besides the methods whose rows have NEEDS_NODE.
METHODS_OF_NODES = {'JOIN', 'JOIN_BY_TOKEN', 'INTACT_REPLICAS', 'RELAY', 'RAFT', 'WAKE'}
FEATURES_OF_NODES = {'USERS', 'ZONES', 'EXPRESS', 'RELAY'}
KINDS_OF_NODES = {'TIMER', 'ENDED', 'KEEP'}


def read(path: str) -> str:
    return (ROOT / path).read_text()


def enum(path: str, name: str, prefix: str) -> Dict[str, int]:
    """Returns the members of an enum of C or protobuf, without their prefix."""
    body = re.split(r'\n}|};', read(path).split(f'enum {name} {{')[1])[0]
    members = re.findall(rf'(?:^|,) +{prefix}(\w+) = (\w+)', body, re.MULTILINE)
    return {member: int(number, 0) for member, number in members if member != 'UNSPECIFIED'}


def comments(prefix: str) -> Dict[str, str]:
    return dict(re.findall(rf'{prefix}(\w+) = \w+; // (.*)', read('proto/wirepb.proto')))


METHODS = enum('proto/wirepb.proto', 'Method', 'METHOD_')
CODES = enum('proto/wirepb.proto', 'Code', 'CODE_')
CLASS_OF = {name: comment.split(':')[0] for name, comment in comments('CODE_').items()}


class Numbers(unittest.TestCase):
    maxDiff = None

    def test_methods_are_those_that_clients_may_call(self) -> None:
        sources = ''.join(path.read_text() for path in ROOT.glob('runtime/node/**/*.c'))
        internal = METHODS_OF_NODES.union(
            re.findall(r'NODE_METHOD\(\s*NET_(\w+),[^()]*?NEEDS_NODE', sources))
        in_c = enum('runtime/net/method.h', 'net_method', 'NET_')
        self.assertEqual(METHODS, {name: in_c[name] for name in in_c.keys() - internal})

    def test_methods_name_their_messages(self) -> None:
        sources = ''.join(path.read_text() for path in ROOT.glob('proto/*.proto'))
        messages = re.findall(r'^message (\w+)', sources, re.MULTILINE)
        for method in METHODS:
            stem = method.replace('RESTORE_ROWS', 'BATCH').replace('_REVERSE', '')
            stem = stem.title().replace('_', '')
            request = 'ChangesPart' if method == 'CHANGES_READ' else f'{stem}Request'
            self.assertEqual(comments('METHOD_')[method], f'{request} -> {stem}Response')
            self.assertIn(request, messages)
            self.assertIn(f'{stem}Response', messages)

    def test_frame_kinds(self) -> None:
        self.assertEqual(enum('proto/wirepb.proto', 'FrameKind', 'FRAME_KIND_'),
                         enum('runtime/net/frame.h', 'net_frame_kind', 'NET_FRAME_'))

    def test_features(self) -> None:
        in_c = enum('runtime/net/method.h', 'net_feature', 'NET_FEATURE_')
        self.assertEqual(enum('proto/wirepb.proto', 'Feature', 'FEATURE_'),
                         {name: in_c[name] for name in in_c.keys() - FEATURES_OF_NODES})

    def test_kinds_of_checks_writes_and_events(self) -> None:
        for name in ['txn_check', 'txn_write', 'watch_event']:
            kind = name.split('_')[1]
            in_c = enum('runtime/model/txn_wire.h', f'{name}_kind', f'{name.upper()}_')
            self.assertGreaterEqual(len(in_c), 3)
            self.assertEqual(
                enum('proto/wirepb.proto', f'{kind.title()}Kind', f'{kind.upper()}_KIND_'),
                {member: in_c[member] for member in in_c.keys() - KINDS_OF_NODES})

    def test_codes(self) -> None:
        in_c = {LIBRARY.flotilla_code_name(code).decode(): code for code in range(256)}
        del in_c['UNKNOWN']
        self.assertEqual(CODES, in_c)

    def test_classes(self) -> None:
        in_c = {name: CLASSES[LIBRARY.flotilla_error_class(code)] for name, code in CODES.items()}
        # The library reports UNDETERMINED in its place whenever the write may have been applied.
        self.assertEqual(in_c['SESSION_EXPIRED'], 'final')
        self.assertEqual(CLASS_OF, {**in_c, 'SESSION_EXPIRED': 'undetermined'})

    def test_the_manual_has_the_same_codes_and_classes(self) -> None:
        section = read('docs/reference/wire.md').split('## Status codes')[1].split('\n## ')[0]
        code = r'(\d+) \[?`([A-Z_]+)`'
        self.assertEqual(CODES, {name: int(number) for number, name in re.findall(code, section)})
        classes = {name: 'final' for name in CODES} | {'OK': 'ok', 'KEY_LOCKED': 'retry'}
        for of_row, cell in re.findall(r'^\| (\w+) \|(.*?)\|', section, re.MULTILINE):
            classes |= {name: of_row for _, name in re.findall(code, cell)}
        self.assertEqual(CLASS_OF, classes)


unittest.main()
