"""What the public classes for threads and for asyncio have in common. It runs in the program's threads."""

from __future__ import annotations

import base64
import json
import math
import operator
import os
import ssl
import sys
import threading
import unicodedata
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Generic, TypeVar

from ..errors import ReentrantUse
from . import settings
from .blocks import Block
from .grant import Grant
from .nodes import Json, format_duration
from .operations import Channel, Holdable
from .runner import Runner
from .settings import File

H = TypeVar("H", bound="BaseHold")

_MAX_IDLE_TIMEOUT = 3660 * 86_400
_MAX_NAME = 256  # bytes
_MAX_ELEMENT = 64 << 10  # bytes
_MAX_CAPACITY = 65_536
_MAX_REASON = 1_024  # bytes


class BaseClient(Generic[H]):
    """The settings and the thread of a client."""

    def __init__(
        self,
        endpoints: str | Sequence[str] | None = None,
        *,
        ttl: float = 10,
        name: str | None = None,
        outage_limit: float = 30,
        ca_file: File = None,
        cert_file: File = None,
        key_file: File = None,
        token_file: File = None,
        tls: ssl.SSLContext | None = None,
        insecure: bool = False,
        cluster: str | None = None,
    ) -> None:
        """Make a client. It connects with its first call. Wrong settings raise ValueError.

        endpoints: host:port of the nodes, as a list or with commas. Without them, the client reads COORD_ENDPOINTS
            (default 127.0.0.1:7600), and COORD_CACERT, COORD_CERT, COORD_KEY and COORD_TOKEN_FILE for the files.
        ttl: the lease in seconds, 0.5 to 86,400. The holds of a process that dies are freed after this time.
        name: shown to others as the holder. The default is the name of the program.
        outage_limit: seconds without service after which a call raises Unavailable; math.inf waits for ever.
        ca_file, cert_file, key_file: PEM files for TLS. They are read again when they change.
        token_file: a file with a bearer token.
        tls: a context to use instead of the PEM files.
        insecure: allow connections to other machines without TLS.
        cluster: the id of the only cluster to use. The default is COORD_CLUSTER, or the first one that answers.
        """
        if endpoints is None:
            endpoints = os.environ.get("COORD_ENDPOINTS") or "127.0.0.1:7600"
            ca_file = ca_file or os.environ.get("COORD_CACERT")
            cert_file = cert_file or os.environ.get("COORD_CERT")
            key_file = key_file or os.environ.get("COORD_KEY")
            token_file = token_file or os.environ.get("COORD_TOKEN_FILE")
        program = os.path.basename(sys.argv[0]) if sys.argv and sys.argv[0] not in ("", "-", "-c") else "python"
        self._runner = Runner(settings.check(settings.Settings(
            endpoints=settings.parse_endpoints(endpoints),
            ttl=ttl,
            name=valid_text(program if name is None else name),
            outage_limit=outage_limit,
            cluster=os.environ.get("COORD_CLUSTER", "") if cluster is None else cluster,
            tls=settings.tls_source(tls, ca_file, cert_file, key_file),
            token=settings.token_from_file(token_file),
        ), insecure))
        self._holdings: Holdings[H] = Holdings()


class BaseHold:
    """The state of a hold."""

    def __init__(self, runner: Runner, grant: Grant, interrupt: bool) -> None:
        """Wrap a grant. Programs get holds from the objects of a client."""
        self._runner = runner
        self._grant = grant
        self._interrupt = interrupt
        self._entered = False  # a `with` block ends the hold

    def __repr__(self) -> str:
        """Name the object, the state and the token."""
        state = "lost" if self.lost else "ended" if self._grant.ended else "held"
        return f"<{type(self).__name__} of {self._grant.what}: {state}, token {self.token}>"

    @property
    def token(self) -> int:
        """The fencing token, which is greater than that of all earlier holders. Shared locks and permits have 0."""
        return self._grant.token

    @property
    def slot(self) -> int | None:
        """The number of a permit, from 0, which no other holder has. None for other holds."""
        slots = self._grant.answer.get("slots")
        return int(slots[0]) if slots else None

    @property
    def lost(self) -> bool:
        """Whether the hold was lost before its release. This reads the clocks, and does not ask the cluster."""
        return bool(self._grant.loss())


class BaseDelivery(BaseHold):
    """The content of a delivery."""

    @cached_property
    def value(self) -> Any:
        """The element, decoded from JSON. Raises ValueError if its sender did not send JSON."""
        return json.loads(base64.b64decode(self._grant.answer.get("element", "")))

    @property
    def attempt(self) -> int:
        """How often the element was delivered, from 1."""
        return int(self._grant.answer.get("attempt", 1))


@dataclass
class Origin:
    """How a hold was acquired."""

    handle: object  # the Lock or the Semaphore
    owner: object  # the thread or the task
    block: Block | None  # None after a plain `acquire`

    @property
    def paired(self) -> bool:
        """Whether one method `__exit__` is known to end the hold."""
        return self.block is not None and self.block.paired


class Holdings(Generic[H]):
    """The holds of a client's locks and semaphores, each with its origin."""

    def __init__(self) -> None:
        """Begin without holds."""
        self._origins: dict[str, dict[H, Origin]] = {}  # by Holdable.what, in the order of acquisition
        self._mutex = threading.RLock()

    def add(self, hold: H, origin: Origin) -> None:
        """Remember a hold."""
        with self._mutex:
            self._origins.setdefault(hold._grant.what, {})[hold] = origin

    def remove(self, hold: H) -> None:
        """Forget a hold, if it is known."""
        with self._mutex:
            origins = self._origins.get(hold._grant.what, {})
            origins.pop(hold, None)
            if not origins:
                self._origins.pop(hold._grant.what, None)

    def find(self, target: Holdable, handle: object, owner: object) -> list[H]:
        """Return the holds of an object, first those that the owner most likely means with this handle."""
        holds = self._latest_first(target)
        return sorted((hold for hold in holds if not hold._grant.ended or hold.lost), key=lambda hold: (
            holds[hold].handle is not handle, holds[hold].owner is not owner, hold._entered, hold.lost))

    def claim(self, target: Holdable, handle: object, owner: object, end: Block) -> H | None:
        """Return the hold that the end of a block releases, whether it is lost or not.

        A paired block gets its own hold. If it has given that up with `release`, it gets one that was acquired again,
        but never that of another paired block. Other calls of `__exit__` get the latest hold that fits them best.
        """
        def fit(hold: H) -> tuple[bool, ...]:
            origin = holds[hold]
            same_frame = not end.paired and origin.block is not None and origin.block.frame is end.frame
            return (origin.block is end, origin.handle is handle, same_frame or origin.owner is owner,
                    not origin.paired, same_frame, hold._entered)

        with self._mutex:
            holds = {hold: origin for hold, origin in self._latest_first(target).items()
                     if origin.block is end or not (origin.paired and end.paired)}
            hold = max(holds, key=fit, default=None)
            if hold:
                end.pair()
                holds[hold].block = end  # so that an end in another thread prefers another hold
            return hold

    def own(self, target: Holdable, owner: object) -> H | None:
        """Return the latest hold of the owner that is not released."""
        holds = self._latest_first(target)
        return next((hold for hold in holds if holds[hold].owner is owner and not hold._grant.ended), None)

    def refuse_reentry(self, target: Holdable, owner: object, owner_kind: str) -> None:
        """Raise ReentrantUse if the owner holds the lock."""
        hold = self.own(target, owner) if target.kind == "lock" else None
        if hold and not hold.lost:
            raise ReentrantUse(f"{target.what}: this {owner_kind} holds it already, and locks are not re-entrant; "
                               "pass the hold to the inner code instead of acquiring the lock again")

    def _latest_first(self, target: Holdable) -> dict[H, Origin]:
        with self._mutex:
            return dict(reversed(self._origins.get(target.what, {}).copy().items()))


def check_name(name: str, reserve: int = 0) -> str:
    """Return the name of an object, or raise TypeError or ValueError."""
    if not isinstance(name, str):
        raise TypeError(f"a name must be a str, not {type(name).__name__}")
    limit = _MAX_NAME - reserve
    if any(unicodedata.category(c) in ("Cc", "Cs") for c in name[:limit]) or not 0 < len(name.encode()) <= limit:
        raise ValueError(f"the name {name[:80]!r} is not 1 to {limit} bytes of UTF-8 without control characters")
    return name


def check_count(argument: str, count: int, most: int = 1 << 40) -> int:
    """Return a whole number from 1 up, or raise TypeError or ValueError."""
    if not 1 <= operator.index(count) <= most:
        raise ValueError(f"{argument} is {count}; choose 1 to {most:,}")
    return int(count)


def check_seconds(argument: str, seconds: float) -> float:
    """Return a finite time from 0 up, or raise ValueError."""
    if not 0 <= seconds < math.inf:
        raise ValueError(f"{argument} is {seconds}; choose 0 or more seconds")
    return seconds


def valid_text(text: str) -> str:
    """Return the text without lone surrogates, which file names can contain and UTF-8 cannot."""
    return str.encode(text, errors="replace").decode()


def failure_reason(reason: str | BaseException) -> str:
    """Return the reason for a failed attempt, as short as the cluster needs it."""
    text = reason if isinstance(reason, str) else f"{type(reason).__name__}: {reason}"
    return valid_text(text).encode()[:_MAX_REASON].decode(errors="ignore")


def lock_target(name: str, shared: bool, note: str) -> Holdable:
    """Describe a lock."""
    return Holdable("lock", name, "locks:lock", {"names": [check_name(name)], "shared": bool(shared), "note": note})


def semaphore_target(name: str, value: int, group: str, note: str, idle_timeout: float | None) -> Holdable:
    """Describe one permit of a semaphore."""
    fields = {"name": check_name(name), "limit": check_count("value", value), "group": group, "note": note}
    if idle_timeout is not None:  # older nodes refuse the field
        if not 1 <= idle_timeout <= _MAX_IDLE_TIMEOUT:
            raise ValueError(f"idle_timeout is {idle_timeout}; choose 1 to {_MAX_IDLE_TIMEOUT:,} seconds")
        fields["idle_timeout"] = format_duration(idle_timeout)
    return Holdable("semaphore", name, "semaphores:acquire", fields)


def election_target(name: str, value: str) -> Holdable:
    """Describe a candidate of an election."""
    return Holdable("election", name, "elections:campaign", {"name": name, "value": valid_text(value)})


def channel(name: str, maxsize: int) -> Channel:
    """Describe a queue. As in the standard library, a size of 0 or less is the largest one."""
    return Channel(check_name(name), check_count("maxsize", maxsize, _MAX_CAPACITY) if maxsize > 0 else _MAX_CAPACITY)


def element(item: object) -> bytes:
    """Return an item as JSON, or raise TypeError or ValueError."""
    data = json.dumps(item, separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode()
    if len(data) > _MAX_ELEMENT:
        raise ValueError(f"the item has {len(data):,} bytes as JSON, more than {_MAX_ELEMENT:,}; "
                         "store it elsewhere, and send its key")
    return data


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
        raise ValueError(f"rate is {rate}; choose 0 or more tokens a second")
    return {"rate": min(float(rate), sys.float_info.max), "burst": check_count("burst", burst)}
