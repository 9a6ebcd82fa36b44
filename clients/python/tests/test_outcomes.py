"""However a function of the program ends, success is recorded only if its work has finished (rule K14)."""

import asyncio
import concurrent.futures
import contextlib
import inspect
import signal
import threading

import pytest

import coordd
from support import PATIENCE, Job, assert_ends_quietly, async_until, in_event_loop, needs, renew_now, until

CALLS = ["work", "with job", "leader", "once", "flight", "barrier"]


def call(user, kind, name, function):
    """Run the function under this kind of call. With an AsyncClient, return a coroutine that does."""
    def in_block():
        with user.queue(name).get() as job:
            return function(job)

    async def in_async_block():
        async with user.queue(name).get() as job:
            return await function(job)

    return {
        "work": lambda: user.queue(name).work(function, grace=0),
        "with job": in_block if isinstance(user, coordd.Client) else in_async_block,
        "leader": lambda: user.election(name).run(function),
        "once": lambda: user.once(name).do(function),
        "flight": lambda: user.flight(name, keep=3600).do("key", function),
        "barrier": lambda: user.barrier(name, 1, lambda: function(None)).wait(),
    }[kind]()


class Trial:
    """One call in another thread. Only the first run of its function behaves as the test says."""

    def __init__(self, user, observer, kind, name):
        self.user, self.observer, self.kind, self.name = user, observer, kind, name
        self.begun = threading.Event()
        jobs = observer.queue(name)
        jobs.set_retry_policy(max_attempts=1, dead_letter=f"{name}/dead")
        jobs.put("mail")
        jobs.close()

    def start(self, behaviour):
        def function(_):
            if self.begun.is_set():
                return "again"
            self.grants = self.user._runner.link().sessions.grants()
            self.begun.set()
            return behaviour()

        async def async_function(hold):
            result = function(hold)
            return await result if inspect.iscoroutinefunction(behaviour) and result != "again" else result

        async def in_task():
            self.task = asyncio.current_task()
            return await call(self.user, self.kind, self.name, async_function)

        threads = isinstance(self.user, coordd.Client)
        self.job = Job(call, self.user, self.kind, self.name, function) if threads else Job(asyncio.run, in_task())
        assert self.begun.wait(PATIENCE)

    def start_until_told(self):
        """Start a function that stops early when it is told to, and then returns as if it had finished."""
        def is_told():
            return any(grant.lost.is_set for grant in self.grants)

        async def wait():
            with contextlib.suppress(asyncio.CancelledError):
                await async_until(is_told)
            return "first"

        self.start((lambda: until(is_told) and "first") if isinstance(self.user, coordd.Client) else wait)

    def record(self):
        """Return what the first run has left: "done", "failed", or "requeued" for a job that has lost no attempt."""
        error = self.job.exception(PATIENCE)
        if self.kind in ("work", "with job"):
            with contextlib.suppress(coordd.QueueClosed), self.observer.queue(self.name).get(timeout=PATIENCE):
                return "requeued"
            return "failed" if self.observer.queue(f"{self.name}/dead").qsize() else "done"
        if self.kind == "barrier":
            return "failed" if error else "done"
        if self.kind == "leader":
            until(lambda: not self.observer.election(self.name).leader())
            return "failed" if error or self.job.result() in (None, "again") else "done"
        return "failed" if call(self.observer, self.kind, self.name, lambda _: "again") == "again" else "done"


@pytest.fixture(params=["threads", "asyncio"])
def trial(request, client, connect, name, kind):
    return Trial(connect() if request.param == "threads" else request.getfixturevalue("aclient"), client, kind, name)


def raising(error):
    def function():
        raise error

    return function


def in_pool(function):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        return pool.submit(function)


def in_pool_map(function):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        return pool.map(lambda _: function(), [1])


async def async_generator():
    yield


EXCEPTIONS = {
    "error": OSError, "exit": SystemExit, "KeyboardInterrupt": KeyboardInterrupt, "GeneratorExit": GeneratorExit,
    "CancelledError": asyncio.CancelledError, "BaseException": BaseException,
}
UNFINISHED = {
    "generator": lambda: (row for row in [1]), "async generator": lambda: async_generator(),
    "coroutine": lambda: asyncio.sleep(0, "first"), "map": lambda: map(print, [1]),
}


@pytest.mark.parametrize("kind", CALLS)
@pytest.mark.parametrize("ending", ["return", *EXCEPTIONS, "cancellation", "loss", "end of grace"])
def test_success_is_recorded_only_if_the_work_has_finished(trial, operator, kind, ending):
    expected, is_job = "failed", kind in ("work", "with job")
    if ending == "return":
        trial.start(lambda: "first")
        expected = "done"
    elif ending in EXCEPTIONS:
        trial.start(raising(EXCEPTIONS[ending]))
        error = trial.job.exception(PATIENCE)  # a worker continues until the queue is empty
        assert error is None if kind == "work" else EXCEPTIONS[ending] in (type(error), type(error.__cause__))
    elif ending == "loss":
        trial.start_until_told()
        for grant in trial.grants:
            operator.revoke(grant.session.lease)
        renew_now(trial.user)
    else:
        trial.start_until_told()
        if asyncio.iscoroutine(stop := trial.user.close() if ending == "cancellation" else trial.user.shutdown(0)):
            asyncio.run(stop)
        expected = "requeued" if is_job else "failed"
    assert trial.record() == expected


@pytest.mark.parametrize("kind", [kind for kind in CALLS if kind != "flight"])  # a flight outlives its callers
def test_a_cancelled_task_records_no_success(client, aclient, name, kind):
    async def forever():
        await asyncio.sleep(3600)

    trial = Trial(aclient, client, kind, name)
    trial.start(forever)
    trial.task.get_loop().call_soon_threadsafe(trial.task.cancel)
    assert trial.record() == ("requeued" if kind == "work" else "failed")


@pytest.mark.parametrize("kind", [kind for kind in CALLS if kind != "with job"])  # a block has no result
@pytest.mark.parametrize("result", UNFINISHED)
def test_a_function_that_only_prepares_its_work_fails(trial, kind, result, caplog):
    trial.start(UNFINISHED[result])
    if result == "coroutine" and isinstance(trial.user, coordd.AsyncClient):  # it awaits the result
        assert trial.record() == "done"
        return
    assert trial.record() == "failed"
    assert until(lambda: "TypeError" in caplog.text) if kind == "work" else type(trial.job.exception()) is TypeError


@pytest.mark.parametrize("kind", ["work", "once"])
@pytest.mark.parametrize("function, record", [(lambda: "first", "done"), (raising(OSError), "failed")])
@pytest.mark.parametrize("submit", [in_pool, in_pool_map])
def test_a_future_of_a_pool_decides_the_outcome(trial, submit, function, record):
    trial.start(lambda: submit(function))
    assert trial.record() == record and (record == "failed" or not trial.job.exception())


@pytest.mark.parametrize("kind", ["work"])
def test_a_job_may_return_an_iterator_whose_work_is_done(trial):
    trial.start(lambda: iter([1]))  # as `cursor.execute` does
    assert trial.record() == "done"


@pytest.mark.parametrize("kind, record", [("with job", "requeued"), ("once", "failed")])
@pytest.mark.parametrize("ending", ["loss", "end of grace"])
def test_work_that_stops_for_an_enclosing_hold_does_not_count(client, operator, name, kind, record, ending):
    def stop_early(hold):
        if ending == "loss":
            operator.take_away(client, "election", name)
        stop.set()
        until(lambda: hold.lost)

    trial, stop = Trial(client, client, kind, name), threading.Event()
    trial.job = Job(client.election(name).run, lambda _: call(client, kind, name, stop_early), stop=stop)
    assert trial.record() == record and trial.job.result() is None


@pytest.mark.parametrize("kind", ["work", "with job"])
def test_a_job_that_acknowledges_after_its_notice_is_done(trial, kind):
    def finish(job):
        trial.user.shutdown(0)
        until(lambda: job.lost)
        job.ack()

    async def async_finish(job):
        with contextlib.suppress(asyncio.CancelledError):
            await trial.user.shutdown(0)
            await async_until(lambda: job.lost and kind != "work")  # a worker also cancels the task
        await job.ack()

    if isinstance(trial.user, coordd.Client):
        trial.job = Job(call, trial.user, kind, trial.name, finish)
    else:
        trial.job = Job(asyncio.run, call(trial.user, kind, trial.name, async_finish))
    assert trial.record() == "done" and not trial.job.exception()


@in_event_loop
async def test_the_error_of_a_stopped_leader_is_logged(aclient, name, caplog):
    async def lead(_):
        stop.set()
        try:
            await asyncio.sleep(3600)
        finally:
            raise OSError("the cleanup failed")

    assert await aclient.election(name).run(lead, stop=(stop := asyncio.Event())) is None
    await async_until(lambda: "the cleanup failed" in caplog.text)


@pytest.mark.parametrize("host", ["asyncio", "gevent"])
@pytest.mark.parametrize("handler", ["lambda *_: sys.exit(0)", "lambda number, frame: sys.exit(0)",
                                     "signal.default_int_handler"])
def test_a_signal_that_arrives_in_a_job_stops_the_worker(start, client, name, host, handler):
    needs(host)
    client.queue(name).put("mail")
    assert_ends_quietly(start(f"""
        import logging
        logging.getLogger("asyncio").disabled = True  # it reports the exception of a signal in any task
        signal.signal({signal.SIGTERM}, {handler})
        def handle(job):
            signal.raise_signal({signal.SIGTERM})
        try:
            if {host == "gevent"}:
                import gevent.monkey
                gevent.monkey.patch_all(ssl=False)
                client.queue(name).work(handle)
            else:
                asyncio.run(aclient.queue(name).work(handle))
        except KeyboardInterrupt:
            pass
    """))
    with client.queue(name).get(timeout=PATIENCE) as job:
        assert job.value == "mail"
