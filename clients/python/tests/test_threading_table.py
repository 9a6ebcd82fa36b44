"""Checks that threading.md and the tests of its rows agree. The test of row L6 is named test_l6_..."""

import asyncio
import collections
import importlib
import inspect
import queue
import re
import threading
from pathlib import Path

import pytest

TESTS = Path(__file__).resolve().parent
PAGE = TESTS / "threading.md"

Row = collections.namedtuple("Row", "id names statement verdict note")


def read_rows():
    lines = [line for line in PAGE.read_text(encoding="utf-8").splitlines() if line.startswith("|")]
    cells = [[cell.strip() for cell in line[1:-1].split("|")] for line in lines]
    return [Row(*row) for row in cells if row[0] not in ("id", "---")]


def find_tests():
    tests = collections.defaultdict(list)
    for path in TESTS.glob("test_threading_*.py"):
        for name, test in vars(importlib.import_module(path.stem)).items():
            if match := re.match(r"test_([a-z]\d+)_", name):
                tests[match[1].upper()].append(test)
    return tests


def faults(rows, tests):
    ids = [row.id for row in rows]
    yield from (f"{id} has a test, but no row" for id in tests if id not in ids)
    for row in rows:
        found = tests.get(row.id, [])
        if ids.count(row.id) > 1:
            yield f"{row.id} has several rows"
        if row.verdict not in ("same", "different", "absent"):
            yield f"{row.id} is neither same, different nor absent"
        if row.verdict != "same" and not row.note:
            yield f"{row.id} gives no reason"
        if bool(found) == (row.verdict == "absent"):
            yield f"{row.id} is {row.verdict}, and has {len(found)} tests"
        for test in found:
            if ("both" in inspect.signature(test).parameters) != (row.verdict == "same"):
                yield f"{row.id}: a test must use the fixture `both` if, and only if, its row says same"


def test_rows_and_tests_agree():
    assert list(faults(read_rows(), find_tests())) == []


@pytest.mark.parametrize("rows, tests, fault", [
    ([Row("L1", "", "", "same", "")], {}, "L1 is same, and has 0 tests"),
    ([Row("L1", "", "", "absent", "why")], {"L1": [lambda: None]}, "L1 is absent, and has 1 tests"),
    ([Row("L1", "", "", "same", "")], {"L1": [lambda client: None]}, "L1: a test must use the fixture"),
    ([Row("L1", "", "", "absent", "")], {}, "L1 gives no reason"),
    ([], {"L1": [lambda both: None]}, "L1 has a test, but no row"),
])
def test_the_comparison_finds_faults(rows, tests, fault):
    [found] = faults(rows, tests)
    assert found.startswith(fault)


def verdicts():
    return {name: row.verdict for row in read_rows() for name in re.findall(r"`([\w.]+)`", row.names)}


def public_names(value):
    return [name for name in dir(value) if not name.startswith("_")]


@pytest.mark.parametrize("kind, arguments", [
    ("Lock", ()), ("Condition", ()), ("Semaphore", ()), ("BoundedSemaphore", ()), ("Event", ()), ("Barrier", (2,)),
])
def test_every_public_name_has_a_row_and_exists_unless_it_is_absent(kind, arguments, client, name):
    counterpart = getattr(client, kind.replace("Bounded", "").lower())(name, *arguments)
    listed = verdicts()
    for attribute in public_names(getattr(threading, kind)(*arguments)):
        assert f"{kind}.{attribute}" in listed
        assert (attribute in dir(counterpart)) == (listed[f"{kind}.{attribute}"] != "absent"), attribute


@pytest.mark.parametrize("kind, arguments", [
    ("Lock", ()), ("Condition", ()), ("Semaphore", ()), ("Event", ()), ("Barrier", (2,)), ("Queue", ()),
])
def test_every_name_of_asyncio_exists_or_is_listed_as_absent(kind, arguments, aclient, name):
    counterpart = getattr(aclient, kind.lower())(name, *arguments)
    listed = verdicts()
    for attribute in public_names(getattr(asyncio, kind)):
        assert (attribute in dir(counterpart)) == (listed.get(f"asyncio.{kind}.{attribute}") != "absent"), attribute


def test_every_name_of_queue_exists_or_is_listed_as_absent(client, name):
    listed = verdicts()
    for attribute in public_names(queue.Queue):
        assert hasattr(client.queue(name), attribute) == (listed.get(f"queue.Queue.{attribute}") != "absent")
