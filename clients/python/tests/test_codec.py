"""A value arrives equal, or is refused with advice that works (rule K17)."""

import array
import base64
import builtins
import collections
import contextlib
import dataclasses
import datetime
import enum
import json
import math
import os
import random
import sqlite3
import struct
import types
import typing
import uuid
from decimal import Decimal
from pathlib import PurePosixPath

import pytest

from coordd._core.codec import decode, encode
from support import SOURCES, needs, vectors

Priority = enum.IntEnum("Priority", "LOW HIGH")
Access = enum.IntFlag("Access", "READ WRITE")
State = enum.StrEnum("State", "PAID OPEN")
Colour = enum.Enum("Colour", {"RED": "red"}, type=str)
Suit = enum.Enum("Suit", {"HEARTS": "hearts"})
Point = collections.namedtuple("Point", "x y")
Order = dataclasses.make_dataclass("Order", ["id", "tags"])
Movie = typing.TypedDict("Movie", {"title": str, "year": int})
Markup, Cents, Ratio, Rows, Box = (type(base.__name__.title(), (base,), {}) for base in (str, int, float, list, dict))
FrozenDict = getattr(builtins, "frozendict", dict)  # `make test-python` runs a version without it

NOON = datetime.datetime(2027, 1, 2, 12, 0, 0, 5, datetime.UTC)
ID = "12345678-1234-5678-1234-567812345678"


class Message:
    """Keeps its fields outside of `__dict__`, as generated messages and ORM objects do."""

    __slots__ = ("id",)


def database_row(factory):
    with contextlib.closing(sqlite3.connect(":memory:")) as connection:
        connection.row_factory = factory
        return connection.execute("SELECT 7 AS id, 'ada' AS name, NULL AS note").fetchone()


def form():
    needs("django")
    from django.utils.datastructures import MultiValueDict
    return MultiValueDict({"topping": ["ham", "olives"]})


def model():
    needs("pydantic")
    import pydantic
    return pydantic.create_model("Payment", total=Decimal, at=datetime.date)(total="19.99", at=NOON.date())


def cycle():
    parent = {"children": []}
    parent["children"].append({"parent": parent})
    return parent


UNCHANGED = {
    "an API payload": {"id": "evt_1", "data": {"amount": 19.99, "items": [{"sku": "é😀"}], "coupon": None}, "ok": True},
    "a 64-bit ID": 2**63 - 1, "a 128-bit integer": uuid.UUID(ID).int, "a timestamp": NOON.timestamp(),
    "an empty key": {"": ""}, "keys that look like numbers": {"42": 1, "true": 2},
    "a TypedDict": Movie(title="Up", year=2009), "a Counter": collections.Counter("hello"),
    "a defaultdict": collections.defaultdict(list, a=[1]), "an OrderedDict": collections.OrderedDict(b=1, a=2),
    "a frozendict": FrozenDict(a=1), "a dict subclass": Box(a=Box(b=1)), "a list subclass": Rows([1]),
    "a str subclass": Markup("<b>"), "an int subclass": Cents(1999), "a float subclass": Ratio(0.1),
    "an IntEnum": Priority.HIGH, "an IntFlag": Access.READ | Access.WRITE, "a StrEnum": State.PAID,
    "a string enum": Colour.RED, "StrEnum keys": {State.PAID: 1}, "string enum keys": {Colour.RED: 1},
    "a dumped dataclass": dataclasses.asdict(Order(1, ["a"])), "one list twice": [[1]] * 2,
}
TUPLES = {"a tuple": (1, "a"), "a named tuple": Point(1, 2), "a database row": database_row(None),
          "a struct_time": NOON.timetuple()}

# The value or a function that makes it, the expression that the error advises, and what then arrives.
REFUSED = {
    "a Decimal": (Decimal("19.990"), "str(value)", "19.990"),
    "a UUID": (uuid.UUID(ID), "str(value)", ID),
    "a path": (PurePosixPath("/a/b"), "str(value)", "/a/b"),
    "a datetime": (NOON, "value.isoformat()", "2027-01-02T12:00:00.000005+00:00"),
    "a date": (NOON.date(), "value.isoformat()", "2027-01-02"),
    "a timedelta": (datetime.timedelta(minutes=1.5), "value.total_seconds()", 90),
    "an Enum": (Suit.HEARTS, "value.value", "hearts"),
    "a dataclass": (Order(1, ["a"]), "dataclasses.asdict(value)", {"id": 1, "tags": ["a"]}),
    "a pydantic model": (model, 'value.model_dump(mode="json")', {"total": "19.99", "at": "2027-01-02"}),
    "a row with names": (database_row(sqlite3.Row), "dict(value)", {"id": 7, "name": "ada", "note": None}),
    "a form": (form, "dict(value.lists())", {"topping": ["ham", "olives"]}),
    "a ChainMap": (collections.ChainMap({"a": 1}, {"b": 2}), "dict(value)", {"a": 1, "b": 2}),
    "a read-only dict": (types.MappingProxyType({"a": 1}), "dict(value)", {"a": 1}),
    "a set": ({1}, "list(value)", [1]),
    "a deque": (collections.deque([1, 2]), "list(value)", [1, 2]),
    "a range": (range(2), "list(value)", [0, 1]),
    "a generator": (lambda: (number for number in [1, 2]), "list(value)", [1, 2]),
    "an array": (array.array("q", [1, 2]), "value.tolist()", [1, 2]),
    "bytes": (b"\0\xff", "base64.b64encode(value).decode()", "AP8="),
    "a bytearray": (bytearray(b"\0\xff"), "base64.b64encode(value).decode()", "AP8="),
    "NaN": (math.nan, "str(value)", "nan"),
    "an infinity": (-math.inf, "str(value)", "-inf"),
    "a lone surrogate": ("\udcff", "base64.b64encode(os.fsencode(value)).decode()", "/w=="),
}


@pytest.mark.parametrize("kind", UNCHANGED)
def test_a_value_arrives_equal(kind):
    assert decode(encode(UNCHANGED[kind])) == UNCHANGED[kind]


@pytest.mark.parametrize("kind", TUPLES)
def test_a_tuple_arrives_as_a_list(kind):
    assert decode(encode(TUPLES[kind])) == list(TUPLES[kind])


@pytest.mark.parametrize("kind", REFUSED)
def test_the_advice_for_a_refused_value_works(kind):
    value, advice, arrives = REFUSED[kind]
    value = value() if callable(value) else value
    assert advice in str(pytest.raises((TypeError, ValueError), encode, {"nested": [value]}).value)
    converted = eval(advice, {"value": value, "base64": base64, "dataclasses": dataclasses, "os": os})
    assert decode(encode(converted)) == arrives


@pytest.mark.parametrize("key", [42, 1.5, True, None, Priority.LOW, Suit.HEARTS, (1, 2), b"k", uuid.UUID(ID)], ids=repr)
@pytest.mark.parametrize("kind", [dict, collections.Counter, collections.OrderedDict, FrozenDict, Box])
def test_a_key_must_be_a_string(key, kind):
    with pytest.raises(TypeError, match=r"use str\(key\)"):
        encode([(kind({"a": 0, key: 1}),)])
    assert decode(encode(kind({str(key): 1})))[str(key)] == 1


@pytest.mark.parametrize("value, advice", [
    (Message(), "a dict of its fields"), (types.SimpleNamespace(id=1), "a dict of its fields"),
    (cycle(), "refer to its parts by ID"), ("x" * 65_535, "pass a reference"),
], ids=["a message", "an object", "a cycle", "a large value"])
def test_a_value_without_a_conversion_is_refused(value, advice):
    assert advice in str(pytest.raises((TypeError, ValueError), encode, value).value)


def random_text(rng):
    limits = rng.choices([0x20, 0x80, 0xD800, 0xE000, 0x110000], k=rng.randrange(4))
    return "".join(chr(rng.randrange(limit)) for limit in limits)


def random_value(rng, depth):
    """Return a value, what must arrive, and whether it may be refused."""
    if depth and rng.random() < 0.6:
        values, expected, odd = zip(*[random_value(rng, depth - 1) for _ in range(rng.randrange(1, 4))])
        if rng.random() < 0.5:
            return rng.choice([list, tuple, Rows])(values), list(expected), any(odd)
        keys = [random_text(rng) if rng.random() < 0.9 else rng.choice([1, 2.5, None, True]) for _ in values]
        odd = any(odd) or not all(map(is_text, keys))
        return rng.choice([dict, Box, FrozenDict])(zip(keys, values)), dict(zip(keys, expected)), odd
    if rng.random() < 0.03:
        return (value := rng.choice([math.nan, math.inf, b"", {1}, Decimal(1), "\ud83d\ude00"])), value, True
    number, text = struct.unpack("d", rng.randbytes(8))[0], random_text(rng)
    integer = rng.choice([-1, 1]) * rng.getrandbits(rng.randrange(200))
    power = 2.0 ** rng.randrange(-1074, 1024)
    value = rng.choice([None, True, False, number, rng.random(), power, -0.0, integer, text])
    return value, value, value is number and not math.isfinite(number) or value is text and not is_text(text)


def is_text(value):
    return isinstance(value, str) and not any(0xD800 <= ord(each) < 0xE000 for each in value)


@pytest.mark.parametrize("seed", range(5))
def test_any_value_arrives_equal_or_is_refused(seed):
    rng, outcomes = random.Random(seed), collections.Counter()
    for _ in range(1_000):
        value, expected, odd = random_value(rng, 3)
        try:
            data = encode(value)
        except (TypeError, ValueError):
            assert odd, value
            outcomes["refused"] += 1
        else:
            assert repr(decode(data)) == repr(expected)  # unlike ==, this tells 1, 1.0 and True apart
            outcomes["arrived"] += 1
    assert outcomes["refused"] > 50 and outcomes["arrived"] > 500


@pytest.mark.parametrize("text", ["1e400", "NaN", "[1", "", "1" * 5_000], ids=lambda text: text[:5])
def test_the_error_for_a_value_that_cannot_be_read_keeps_its_text(text):
    assert pytest.raises(json.JSONDecodeError, decode, text.encode()).value.doc == text


WRITTEN = {
    "an int64 ID": 2**53 + 1, "the smallest int64": -2**63, "a 128-bit integer": 2**127 + 1,
    "2^53+2 as a float": 2.0**53 + 2, "1e16": 1e16, "1e21": 1e21, "a whole float": 2.0, "negative zero": -0.0,
    "the largest float": 1.7976931348623157e308, "the smallest float": 5e-324, "an inexact sum": 0.1 + 0.2,
    "escapes": '"\\/\b\n\0\x7f<&>\u2028', "astral characters": "é東😀",
    "awkward keys": {"9": 3, "10": 2, "__proto__": {"admin": True}, "": 1, "constructor": None},
    "nesting": {"a": ([], {}, [{"b": (None, 2**53 + 1)}])}, "enums": {State.PAID: Priority.HIGH},
    "a time": NOON.isoformat(), "a Decimal": str(Decimal("19.990")), "bytes": base64.b64encode(b"\0\xff\xfe").decode(),
    "an API payload": UNCHANGED["an API payload"],
}


def test_the_shared_vectors_are_what_this_client_writes():
    written = [{"name": name, "text": encode(value).decode()} for name, value in WRITTEN.items()]
    assert written == vectors("written-by-python")["values"]


@pytest.mark.parametrize("file", sorted(path.stem for path in SOURCES.parents[1].glob("vectors/values/written-by-*")))
def test_the_values_of_every_client_are_read_unchanged(file):
    for row in vectors(file)["values"]:
        again = encode(decode(row["text"].encode()))
        assert json.loads(again, parse_float=Decimal) == json.loads(row["text"], parse_float=Decimal), row["name"]
