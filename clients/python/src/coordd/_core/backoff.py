"""Decides when a worker whose jobs are failing may retry one (rule K32)."""

from .waiting import Deadline, Flag

FIRST_INTERVAL = 0.1  # seconds

# A success restores the worker's trust. A failure reduces it by the cost of that attempt number.
_FULL_TRUST, _COSTS = 24, {1: 8, 2: 1}


class Backoff:
    """Admits one retry per interval, from a failure until the next success.

    The worker's threads share it without a mutex. A race can only make one interval too short or too long.
    """

    def __init__(self, maximum: float) -> None:
        """Start at full speed. A maximum interval of 0 disables the backoff."""
        self.maximum = maximum
        self.interval = 0.0  # in seconds; 0 unless the worker is backing off
        self.end = Deadline(0)  # of the current interval
        self.recovered = Flag()  # set and replaced by the next success
        self.lacks_sessions = False  # the latest failure was caused by the session limit
        self._trust = 0  # while positive, the interval grows by 5% instead of doubling

    def succeeded(self) -> None:
        """End the backoff."""
        self._trust = _FULL_TRUST
        if self.interval:
            self._restart(0)
            recovered, self.recovered = self.recovered, Flag()
            recovered.set()

    def failed(self, attempt: int, lacks_sessions: bool) -> None:
        """Record a failure. If fresh jobs restarted the interval, steady arrivals would starve the retries."""
        self.lacks_sessions = lacks_sessions
        self._trust -= _COSTS.get(attempt, 0)
        if attempt > 1 or not self.interval:
            self._restart(self.interval or FIRST_INTERVAL)

    def admit(self, attempt: int, fresh_only: bool) -> bool:
        """Report whether a job may run. A job that last failed under version 11 can arrive despite `fresh_only`."""
        if self.end.left() > 0:
            return attempt == 1
        if self.interval and (attempt > 1 or not fresh_only):
            self._restart((1.05 if self._trust > 0 else 2) * self.interval)
        return True

    def _restart(self, interval: float) -> None:
        self.interval = min(interval, self.maximum)
        self.end = Deadline(self.interval)
