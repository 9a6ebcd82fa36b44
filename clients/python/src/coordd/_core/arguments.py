"""Checks the arguments of the program, and turns them into fields of the API."""

import math
import operator
import sys
import unicodedata
from collections.abc import Iterable, Mapping

from ..errors import Refused
from . import codec
from .messages import Json, encode, format_duration
from .operations import Channel, Holdable, Permits

_MAX_IDLE_TIMEOUT = 3660 * 86_400
_MAX_KEEP = 3_660 * 86_400  # seconds
_MAX_NAME = 256  # bytes
_DEFAULT_CAPACITY, _MAX_CAPACITY = 65_536, 1_048_576
_MAX_REASON = 1_024  # bytes
_MAX_KEY = 1_024  # bytes
_MAX_LOCKS = 1_024


def check_name(name: str, reserve: int = 0) -> str:
    """Return the name of an object, or raise TypeError or ValueError."""
    if not isinstance(name, str):
        raise TypeError(f"a name must be a str, not {type(name).__name__}")
    limit = _MAX_NAME - reserve
    has_controls = not name.isprintable() and any(unicodedata.category(c) in ("Cc", "Cs") for c in name[:limit])
    if has_controls or not 0 < len(name.encode()) <= limit:
        raise ValueError(f"name {name[:80]!r} must be 1 to {limit} bytes of UTF-8 without control characters")
    return str.__str__(name)  # a format or a URL would give the name of an enum's member


def check_count(argument: str, count: int, most: int = 1 << 40) -> int:
    """Return a whole number from 1 up, or raise TypeError or ValueError."""
    if not 1 <= operator.index(count) <= most:
        raise ValueError(f"{argument} is {count}, but must be between 1 and {most:,}")
    return int(count)


def check_seconds(argument: str, seconds: float) -> float:
    """Return a finite time from 0 up, or raise ValueError."""
    if not 0 <= seconds < math.inf:
        raise ValueError(f"{argument} is {seconds}, but must be 0 or more seconds")
    return seconds


def check_keep(keep: float, zero: str) -> float:
    """Return the seconds for which a result stays, or raise ValueError. `zero` says what 0 does."""
    if keep is True or keep and not 0.001 <= keep <= _MAX_KEEP:
        raise ValueError(f"keep is {keep}, but must be between 0.001 and {_MAX_KEEP:,} seconds, or 0 to {zero}")
    return keep


def check_text(text: str) -> str:
    """Return a str that UTF-8 can represent, or raise TypeError or ValueError."""
    return str.encode(text).decode()


def valid_text(text: str) -> str:
    """Return the text without lone surrogates, which file names can contain and UTF-8 cannot."""
    return str.encode(text, errors="replace").decode()


def failure_reason(reason: str | BaseException) -> str:
    """Return the reason for a failed attempt, as short as the cluster needs it."""
    text = reason if isinstance(reason, str) else f"{type(reason).__name__}: {reason}"
    return valid_text(text).encode()[:_MAX_REASON].decode(errors="ignore")


def limit_error(reason: str | BaseException) -> Refused | None:
    """Return a LIMIT error that caused a failure, if there is one. The text of an error is never considered."""
    pending: list[object] = [reason]
    seen: set[int] = set()  # a chain can have a cycle, and exceptions need not be hashable
    while pending:
        if isinstance(error := pending.pop(), Refused) and error.reason == "LIMIT":
            return error
        if isinstance(error, BaseException) and id(error) not in seen:
            seen.add(id(error))
            pending += error.__context__, error.__cause__
            if isinstance(error, BaseExceptionGroup):
                pending += error.exceptions
    return None


def durations(**seconds: float) -> Json:
    """Return the fields for those times that are not 0."""
    return {field: format_duration(check_seconds(field, time)) for field, time in seconds.items() if time}


def idle_timeout(seconds: float | None) -> Json:
    """Return the field for an idle timeout, if one is given."""
    if seconds is not None and not 1 <= seconds <= _MAX_IDLE_TIMEOUT:
        raise ValueError(f"idle_timeout is {seconds}, but must be between 1 and {_MAX_IDLE_TIMEOUT:,} seconds")
    return durations(idle_timeout=seconds or 0)


def lock_names(names: Iterable[str]) -> tuple[str, ...]:
    """Return the names of locks that are taken together, in order and each once."""
    if isinstance(names, str):
        raise TypeError("names must be a list of names, not a single str")
    unique = tuple(sorted(set(map(check_name, names))))
    check_count("the number of names", len(unique), _MAX_LOCKS)
    return unique


def locks(names: tuple[str, ...], shared: bool, note: str, min_hold: float, lock_delay: float) -> Holdable:
    """Describe locks whose names are checked."""
    fields = {"names": names, "shared": bool(shared), "note": note}
    if min_hold or lock_delay:
        fields.update(durations(min_hold=min_hold, lock_delay=lock_delay))
    return Holdable("lock", names, "locks:lock", fields)


def permits(name: str, value: int, weight: int, options: Json) -> Holdable:
    """Describe permits of a semaphore."""
    fields = {"name": check_name(name), "limit": check_count("value", value), **options}
    if weight != 1:
        fields["count"] = check_count("weight", weight, value)
    return Permits(name, fields)


def candidate(name: str, value: str, options: Json) -> Holdable:
    """Describe a candidate of an election."""
    return Holdable("election", (name,), "elections:campaign", {"name": name, "value": check_text(value), **options})


def channel(name: str, maxsize: int) -> Channel:
    """Describe a queue. A size of 0 or less, which is unbounded in the standard library, selects the default."""
    capacity = check_count("maxsize", maxsize, _MAX_CAPACITY) if maxsize > 0 else _DEFAULT_CAPACITY
    return Channel(check_name(name), capacity)


def key_bytes(key: str) -> bytes:
    """Return a key as UTF-8, or raise TypeError or ValueError."""
    if not isinstance(key, str):
        raise TypeError(f"a key must be a str, not {type(key).__name__}")
    return key.encode(errors="surrogateescape")


def flight_key(name: str, key: str) -> str:
    """Return the name of the once for a key of a flight, or raise TypeError or ValueError."""
    if (size := len(name.encode()) + len(key_bytes(key))) >= _MAX_NAME:
        raise ValueError(f"name and key total {size:,} bytes (limit {_MAX_NAME - 1}); use a hash of the key")
    return check_name(name + "/" + key)  # a format would give the name of an enum's member


def map_key(key: str) -> str:
    """Return a key of a map as the API has it, or raise TypeError or ValueError."""
    if len(data := key_bytes(key)) > _MAX_KEY:
        raise ValueError(f"key is {len(data):,} bytes (limit {_MAX_KEY:,}); use a hash of the key")
    return encode(data)


def map_value(value: object) -> str:
    """Return a value of a map as the API has it, or raise TypeError or ValueError."""
    return encode(codec.encode(value))


def check_items(items: object) -> None:
    """Raise TypeError for a string or a dict, of which only the characters or the keys would be sent."""
    if isinstance(items, (str, bytes, bytearray, memoryview, Mapping)):
        raise TypeError(f"items must be an iterable of items, not {type(items).__name__}; use put to send one item")


def retry_policy(max_attempts: int, dead_letter: str, backoff: float, max_backoff: float) -> Json:
    """Describe a retry policy."""
    return {
        "max_attempts": operator.index(max_attempts),
        "dead_letter": dead_letter and check_name(dead_letter),
        "backoff": format_duration(check_seconds("backoff", backoff)),
        "max_backoff": format_duration(check_seconds("max_backoff", max_backoff)),
    }


def bucket(rate: float, burst: int) -> Json:
    """Describe the bucket of a limiter."""
    if not rate >= 0:
        raise ValueError(f"rate is {rate}, but must be 0 or more tokens per second")
    return {"rate": min(float(rate), sys.float_info.max), "burst": check_count("burst", burst)}
