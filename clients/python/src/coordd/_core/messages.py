"""Converts values to and from the JSON of the API."""

import binascii
import json
from typing import Any

from ..errors import Deadlock, Refused
from ..holder import Holder, Waiter
from . import codec

Json = dict[str, Any]


def format_duration(seconds: float) -> str:
    """Return a duration as the API has it."""
    return f"{seconds:.3f}s"


def parse_duration(text: str | None) -> float:
    """Return the seconds of a duration of the API, which may be missing."""
    return float((text or "0s").rstrip("s"))


def encode(data: bytes) -> str:
    """Return bytes as the API has them."""
    return binascii.b2a_base64(data, newline=False).decode()


def parse_value(text: str) -> Any:
    """Return the value whose JSON the API has as bytes. See `codec.decode` for its errors."""
    return codec.decode(binascii.a2b_base64(text))


def parse_answer(status: int, data: bytearray) -> Json | None:
    """Return the body of an answer, or None if it is not one of coordd, such as the error of a proxy (rule K3)."""
    try:
        body = {} if data == b"{}" else json.loads(data.decode())
    except (ValueError, RecursionError):
        return None
    if not isinstance(body, dict):
        return None
    if status == 200 and "error" not in body:
        return body
    error = body.get("error")
    if isinstance(error, dict) and isinstance(error.get("reason"), str) and isinstance(error.get("status"), str):
        return body if error.get("code") in range(1, 17) else None
    return None


def parse_refusal(error: Json) -> Refused:
    """Return the exception for a final error."""
    message, reason, metadata = str(error.get("message", "")), error["reason"], error.get("metadata")
    message = message.removesuffix(" (use a new request_id)")  # the client does that itself
    if reason != "DEADLOCK":
        return Refused(message, reason=reason, metadata=metadata)
    waits = [detail for detail in error.get("details", []) if detail.get("@type", "").endswith(".CycleWait")]
    return Deadlock(message, metadata=metadata, cycle=[_parse_waiter(wait) for wait in waits])


def parse_holder(party: Json) -> Holder:
    """Return the holder in a description or a change."""
    who = party.get("who") or {}
    metadata = who.get("metadata") or {}
    pid = metadata.get("pid", "")
    return Holder(
        name=who.get("name", ""), host=metadata.get("host", ""), pid=int(pid) if pid.isdecimal() else 0,
        session_id=int(party.get("session_id", 0)), token=int(party.get("token", 0)), shared=party.get("shared", False),
        note=party.get("note", ""), value=party.get("value", ""), held_for=parse_duration(party.get("for")),
    )


def is_delayed(party: Json) -> bool:
    """Report whether a holder has failed, and only its lock-delay keeps the object closed."""
    return party.get("delayed") not in (None, "0s")


def _parse_waiter(wait: Json) -> Waiter:
    who, wants = parse_holder(wait), wait.get("wants") or {}
    return Waiter(name=who.name, host=who.host, pid=who.pid, wants=wants.get("name", ""), site=wants.get("site", ""),
                  holds=tuple(held.get("name", "") for held in wait.get("holds", [])))
