"""Converts the program's values to and from JSON, and refuses those that would change on the way (rule K17)."""

import json
import math
from collections.abc import Iterable, Mapping
from typing import Any, NoReturn

_MAX_SIZE = 64 << 10  # bytes
_SCALARS = {str, int, float, bool, type(None)}

# What to pass instead of a value that JSON lacks. The first attribute that its type has decides.
_CONVERSIONS = {
    "isoformat": "value.isoformat()",
    "total_seconds": "value.total_seconds()",
    "__dataclass_fields__": "dataclasses.asdict(value)",
    "model_dump": 'value.model_dump(mode="json")',
    "__members__": "value.value",
    "tolist": "value.tolist()",
    "__buffer__": "base64.b64encode(value).decode()",
    "keys": "dict(value)",
    "__iter__": "list(value)",
}


def encode(value: object) -> bytes:
    """Return a value as JSON. Raise TypeError or ValueError unless it decodes to an equal value, tuples aside."""
    try:
        _check_mappings((value,))
        data = _ENCODER.encode(value).encode()
    except RecursionError:
        raise ValueError("the value contains itself or is nested too deeply; refer to its parts by ID") from None
    except UnicodeEncodeError:
        raise ValueError("a string contains a lone surrogate, which UTF-8 lacks; "
                         "for a file name, pass base64.b64encode(os.fsencode(value)).decode()") from None
    except ValueError as error:  # NaN or an infinity
        raise ValueError(f"{error}; pass None or str(value)") from None
    if len(data) > _MAX_SIZE:
        raise ValueError(f"the value is {len(data):,} bytes as JSON (limit {_MAX_SIZE:,}); "
                         "store it elsewhere and pass a reference")
    return data


def decode(data: bytes) -> Any:
    """Return the value of JSON, or raise JSONDecodeError, whose `doc` is the data decoded with surrogateescape."""
    try:
        text = data.decode()
        if text[:1].isspace():
            return _DECODER.decode(text)
        value, end = _DECODER.raw_decode(text)  # looking for whitespace takes longer than decoding a short value
        return value if end == len(text) else _DECODER.decode(text)
    except json.JSONDecodeError:
        raise
    except (ValueError, RecursionError) as error:
        raise json.JSONDecodeError(str(error), data.decode(errors="surrogateescape"), 0) from None


def _check_mappings(values: Iterable[Any]) -> None:
    """Raise TypeError for the only values that the encoder would change silently."""
    for value in values:
        if (kind := type(value)) in _SCALARS:
            continue
        if kind is dict or kind is not list and isinstance(value, Mapping):
            try:
                "".join(value)  # the fastest way to check that all keys are strings
            except TypeError:
                key = next(key for key in value if not isinstance(key, str))
                raise TypeError(f"the dict key {key!r} is not a str, so JSON would change it; "
                                "use str(key) both to store and to look up an entry") from None
            if kind is not dict and isinstance(value, dict) and not value == dict(value.items()):
                raise TypeError(f"JSON would store only part of a {kind.__name__}; "
                                "pass a plain dict, such as dict(value.lists()) for a form")
            _check_mappings(value.values())
        elif isinstance(value, (list, tuple)):
            _check_mappings(value)


def _refuse_type(value: object) -> NoReturn:
    advice = next((conversion for attribute, conversion in _CONVERSIONS.items() if hasattr(type(value), attribute)),
                  "a dict of its fields, or str(value) for a Decimal, a UUID or a path")
    raise TypeError(f"JSON cannot represent a value of type {type(value).__name__}; pass {advice}")


def _parse_float(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text} is not a finite float; its writer must store it as a string")
    return number


_ENCODER = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False, allow_nan=False, default=_refuse_type,
                            check_circular=False)  # _check_mappings finds cycles
_DECODER = json.JSONDecoder(parse_float=_parse_float, parse_constant=_parse_float)
