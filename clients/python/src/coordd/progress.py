"""Reports how many items a failed `Queue.send_all` has sent."""

import asyncio
from typing import NamedTuple

_ATTRIBUTE = "_coordd_send_progress"

# Timeout libraries can replace a CancelledError with these, without naming it as their cause.
_REPLACEMENTS = (asyncio.CancelledError, TimeoutError)


class SendProgress(NamedTuple):
    """The first `sent` items were sent. A prefix of the next `unknown` items may have been sent. The rest were not."""

    sent: int
    unknown: int


def send_progress(error: BaseException) -> SendProgress | None:
    """Return the progress of the `send_all` call that raised an exception, or None if it did not come from one.

    This also works if the exception was converted, for example to TimeoutError by `asyncio.wait_for`, or to HoldLost
    by a `with` block.
    """
    seen = set()
    current: BaseException | None = error
    while current is not None and id(current) not in seen:
        seen.add(id(current))
        if isinstance(progress := vars(current).get(_ATTRIBUTE), SendProgress):
            return progress
        replaced = isinstance(current, _REPLACEMENTS) and isinstance(current.__context__, asyncio.CancelledError)
        current = current.__cause__ or (current.__context__ if replaced else None)
    return None


def attach_progress(error: BaseException, progress: SendProgress) -> None:
    """Store the progress for `send_progress` and for tracebacks. This function is internal."""
    note = f"send_all: {progress.sent:,} sent, {progress.unknown:,} unknown"
    # The exception may forbid assignments, as a frozen dataclass does.
    vars(error).update({_ATTRIBUTE: progress, "__notes__": [*getattr(error, "__notes__", ()), note]})
