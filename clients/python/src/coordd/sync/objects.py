"""Events, barriers, queues, elections and limiters for threads."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Iterator

from .._core import barrier, operations, shared
from .._core.grant import Grant
from .._core.runner import Runner
from .._core.waiting import Deadline
from ..errors import QueueClosed
from ..holder import Holder
from .hold import Delivery, Leadership


class Event:
    """A `threading.Event` for many processes. `Client.event` makes one. It stays set until somebody clears it."""

    def __init__(self, runner: Runner, name: str) -> None:
        """Name the event. Use `Client.event` instead."""
        self.name = shared.check_name(name)
        self._runner = runner
        self._once = operations.Once(f"event {name}", name)

    def is_set(self) -> bool:
        """Ask the cluster whether the event is set."""
        return self._runner.run(self._once.is_done)

    def set(self) -> None:
        """Set the event, and wake all its waiters."""
        self._runner.run(lambda calls: self._once.store(calls, b""))

    def clear(self) -> None:
        """Clear the event. If the cluster checks rights, this needs `admin` on the once with the event's name."""
        self._runner.run(self._once.delete)

    def wait(self, timeout: float | None = None) -> bool:
        """Wait until the event is set. Returns False if `timeout` seconds pass first."""
        deadline = Deadline(timeout)
        return self._runner.run(lambda calls: self._once.wait(calls, deadline)) is not None


class Barrier:
    """A `threading.Barrier` for many processes. `Client.barrier` makes one.

    A party whose process dies stops counting at the end of its lease, so that another one can take its place.
    """

    def __init__(
        self, runner: Runner, name: str, parties: int, action: Callable[[], object] | None, timeout: float | None
    ) -> None:
        """Name the barrier. Use `Client.barrier` instead."""
        self.name = shared.check_name(name, barrier.NAME_RESERVE)
        self._runner = runner
        self._parties = shared.check_count("parties", parties)
        self._rounds = barrier.Rounds(name, parties)
        self._action = action
        self._timeout = timeout

    @property
    def parties(self) -> int:
        """How many parties must arrive."""
        return self._parties

    @property
    def n_waiting(self) -> int:
        """How many parties wait now. This asks the cluster."""
        return self._runner.run(self._rounds.waiting)

    @property
    def broken(self) -> bool:
        """Whether the barrier is broken. This asks the cluster."""
        return self._runner.run(self._rounds.is_broken)

    def wait(self, timeout: float | None = None) -> int:
        """Wait for all parties, and return a number below `parties` that no other party of this round gets.

        Raises threading.BrokenBarrierError if the barrier is broken or reset. It breaks if `timeout` seconds pass,
        if the action raises an exception, or if this party loses its lease.
        """
        deadline, thread = Deadline(self._timeout if timeout is None else timeout), threading.current_thread()
        arrival = self._runner.run(lambda calls: self._rounds.arrive(calls, deadline, thread))
        succeeded = False
        try:
            if self._action and isinstance(arrival.result, Grant):
                self._action()
            succeeded = True
        finally:
            passed = self._runner.run(lambda calls: self._rounds.leave(calls, arrival, succeeded), to_the_end=True)
        if not passed:
            raise threading.BrokenBarrierError(f"barrier {self.name}: it is broken, or was reset; reset() repairs it")
        return arrival.index

    def reset(self) -> None:
        """Empty the barrier and repair it. Its waiters get BrokenBarrierError."""
        self._runner.run(self._rounds.reset)

    def abort(self) -> None:
        """Break the barrier until somebody resets it, also for later runs of the program."""
        self._runner.run(self._rounds.abort)


class Queue:
    """A `queue.Queue` for many processes, whose elements are JSON and are acknowledged. `Client.queue` makes one."""

    def __init__(self, runner: Runner, name: str, maxsize: int, interrupt: bool) -> None:
        """Name the queue. Use `Client.queue` instead."""
        self._channel = shared.channel(name, maxsize)
        self._runner = runner
        self._interrupt = interrupt
        self.name = name
        self.maxsize = self._channel.capacity

    def __iter__(self) -> Iterator[Delivery]:
        """Yield deliveries until the queue is closed and empty. Put each of them into a `with` block."""
        while True:
            try:
                delivery = self.get()
            except QueueClosed:
                return
            yield delivery

    def put(self, item: object, block: bool = True, timeout: float | None = None, *, delay: float = 0) -> None:
        """Add an item of at most 64 KiB as JSON, exactly once. It can be received after `delay` seconds.

        Raises queue.Full if there is no room within `timeout` seconds, QueueClosed, Unavailable or OutcomeUnknown.
        """
        element, deadline = shared.element(item), _deadline(block, timeout)
        shared.check_seconds("delay", delay)
        if not self._runner.run(lambda calls: self._channel.put(calls, element, delay, deadline)):
            raise queue.Full(f"queue {self.name}: it is full")

    def put_nowait(self, item: object) -> None:
        """Add an item, or raise queue.Full."""
        self.put(item, block=False)

    def get(self, block: bool = True, timeout: float | None = None) -> Delivery:
        """Return the next element as a Delivery, which you must acknowledge or reject.

        Raises queue.Empty if there is none within `timeout` seconds, QueueClosed or Unavailable.
        """
        deadline = _deadline(block, timeout)
        grant = self._runner.run(lambda calls: self._channel.get(calls, deadline))
        if grant is None:
            raise queue.Empty(f"queue {self.name}: it is empty")
        return Delivery(self._runner, grant, self._interrupt)

    def get_nowait(self) -> Delivery:
        """Return the next element, or raise queue.Empty."""
        return self.get(block=False)

    def qsize(self) -> int:
        """Ask the cluster how many elements can be received now."""
        return self._runner.run(self._channel.size)

    def empty(self) -> bool:
        """Ask the cluster whether no element can be received now."""
        return self.qsize() == 0

    def full(self) -> bool:
        """Ask the cluster whether the queue is full. An element takes room until it is acknowledged."""
        return self._runner.run(self._channel.is_full)

    def close(self) -> None:
        """Refuse further items, for all processes and until the queue is deleted. Receivers get what is left."""
        self._runner.run(self._channel.close)

    def set_retry_policy(
        self, *, max_attempts: int = 0, dead_letter: str = "", backoff: float = 0, max_backoff: float = 0
    ) -> None:
        """Say what becomes of rejected elements, for all processes.

        An element returns after `backoff` seconds, which double with each attempt up to `max_backoff`. After
        `max_attempts` it moves to the queue `dead_letter`. 0 is no limit.
        """
        policy = shared.retry_policy(max_attempts, dead_letter, backoff, max_backoff)
        self._runner.run(lambda calls: self._channel.set_retry_policy(calls, policy))


def _deadline(block: bool, timeout: float | None) -> Deadline:
    if block and timeout is not None and timeout < 0:
        raise ValueError(f"timeout is {timeout}; choose 0 or more seconds")
    return Deadline(timeout if block else 0)


class Election:
    """Chooses one leader among many processes. `Client.election` makes one."""

    def __init__(self, runner: Runner, name: str, interrupt: bool) -> None:
        """Name the election. Use `Client.election` instead."""
        self.name = shared.check_name(name)
        self._runner = runner
        self._interrupt = interrupt

    def campaign(self, value: str = "", timeout: float | None = None) -> Leadership:
        """Wait until this candidate leads. Others see `value`, such as an address, with at most 4 KiB.

        Raises NotAcquired after `timeout` seconds, or Unavailable.
        """
        target = shared.election_target(self.name, value)
        return Leadership(self._runner, self._runner.run(lambda calls: target.require(calls, timeout)), self._interrupt)

    def leader(self) -> Holder | None:
        """Ask the cluster who leads. Returns None if nobody does."""
        return self._runner.run(lambda calls: operations.leader(calls, self.name))


class Limiter:
    """One rate limit for many processes, as a token bucket. `Client.limiter` makes one."""

    def __init__(self, runner: Runner, name: str, rate: float, burst: int) -> None:
        """Name the limiter. Use `Client.limiter` instead."""
        self.name = shared.check_name(name)
        self._runner = runner
        self._bucket = shared.bucket(rate, burst)

    def __enter__(self) -> None:
        """Wait for one token."""
        self.acquire()

    def __exit__(self, *_: object) -> None:
        """Do nothing, because tokens are not given back."""

    def acquire(self, blocking: bool = True, timeout: float | None = None, *, tokens: int = 1) -> bool:
        """Take tokens, at most the burst, and report whether that succeeded within `timeout` seconds.

        Raises Unavailable, OutcomeUnknown, or Refused, for example if the limiter has another rate.
        """
        count, deadline = shared.check_count("tokens", tokens), _deadline(blocking, timeout)
        return self._runner.run(lambda calls: operations.take_tokens(calls, self.name, self._bucket, count, deadline))
