"""The error policy of workers, leader loops and watches (rule K24)."""

import enum
from collections.abc import Awaitable, Callable

from ..errors import Refused, Unavailable
from .calls import Calls
from .events import Throttle
from .nodes import FIRST_PAUSE, LONGEST_PAUSE
from .waiting import sleep


class Action(enum.Enum):
    """What a loop does after an error."""

    RETRY = "retry"
    RELOAD = "reload"  # needs no extra step here, because Nodes reloads the credentials for every request
    REOPEN = "reopen"
    STOP = "stop"


# The action at startup, and the action once the loop is established. All other errors stop the loop.
_ACTIONS = {
    **dict.fromkeys(["UNREACHABLE", "NO_LEADER", "STOPPING", "OVERLOADED", "RESTORED", "UNKNOWN_OUTCOME", "OLD_EPOCH",
                     "GAP", "LIMIT"], (Action.RETRY, Action.RETRY)),
    **dict.fromkeys(["SESSION_OVER", "NOT_YOURS"], (Action.REOPEN, Action.REOPEN)),
    **dict.fromkeys(["UNAUTHENTICATED", "FORBIDDEN"], (Action.STOP, Action.RELOAD)),
    **dict.fromkeys(["NOT_FOUND", "WRONG_CLUSTER"], (Action.STOP, Action.RETRY)),
}


def action_for(reason: str, established: bool) -> Action:
    """Return the action for an error with this reason."""
    return _ACTIONS[reason][established] if reason in _ACTIONS else Action.STOP


class Retrier:
    """Applies the policy to one loop."""

    def __init__(self, what: str) -> None:
        """Start as not established. `what` names the loop's object in the log."""
        self._what = what
        self._established = False
        self._reports = Throttle()

    async def run[T](
        self, calls: Calls, attempt: Callable[[], Awaitable[T]], reopen: Callable[[], None] | None = None
    ) -> T:
        """Retry until the attempt succeeds or the policy says to stop. `reopen` discards state after a loss."""
        pause = FIRST_PAUSE
        while True:
            try:
                result = await attempt()
                self._established = True
                return result
            except (Unavailable, Refused) as error:
                self._established |= calls.parked.is_set
                action = action_for(_reason(calls, error), self._established)
                if action is Action.STOP:
                    raise
                calls.nodes.check_cluster(self._what)
                if action is Action.REOPEN and reopen:
                    reopen()
                if self._reports.allow():
                    cause = str(error).removeprefix(f"{self._what}: ")
                    calls.link.log.report("failed", object=self._what, reason=f"retrying after an error: {cause}")
            await sleep(pause)
            pause = min(2 * pause, LONGEST_PAUSE)


def _reason(calls: Calls, error: Unavailable | Refused) -> str:
    if isinstance(error, Refused):
        return error.reason
    return "WRONG_CLUSTER" if calls.nodes.are_of_another_cluster() else "UNREACHABLE"
