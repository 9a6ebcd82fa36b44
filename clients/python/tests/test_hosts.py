"""Programs with host names, signal handlers, children, greenlets or few files. test/hosts has whole frameworks."""

import signal

import pytest

from support import assert_ends_quietly, needs, until


def test_a_host_name_works_after_the_main_thread_has_ended(start, operator, name):
    assert_ends_quietly(start("""
        import concurrent.futures.thread
        named = coordd.Client(endpoints.replace("127.0.0.1", "localhost"), ttl=3600, cluster="")

        def work():
            threading.main_thread().join()
            assert all(named.lock(f"{name}/{number}").acquire() for number in range(4))

        threading.Thread(target=work).start()
    """))
    until(lambda: not any(operator.holders("lock", f"{name}/{number}") for number in range(4)))


@pytest.mark.parametrize("fillers", [0, 3], ids=["accepts", "drops connections"])
def test_a_silent_first_address_and_a_stalled_resolver_are_passed_by(start, fillers):
    assert_ends_quietly(start(f"""
        import socket
        silent, fillers = socket.create_server(("127.0.0.1", 0), backlog=0), [socket.socket() for _ in range({fillers})]
        for filler in fillers:
            filler.setblocking(False)
            filler.connect_ex(silent.getsockname())
        addresses = [silent.getsockname(), ("127.0.0.1", int(endpoints.split(":")[1]))]
        answers = [[(socket.AF_INET, socket.SOCK_STREAM, 6, "", address) for address in addresses]]
        socket.getaddrinfo = lambda *_, **__: answers.pop() if answers else time.sleep(3600)
        assert coordd.Client(endpoints.replace("127.0.0.1", "localhost"), cluster="").lock(name).acquire()
    """))


@pytest.mark.parametrize("handler", ["client.close()", "raise TimeoutError"])
def test_a_signal_handler_can_run_at_any_moment(start, operator, name, handler):
    assert_ends_quietly(start(f"""
        import random, warnings
        warnings.filterwarnings("ignore", "coroutine .* was never awaited")

        def on_alarm(*_):
            {handler}

        signal.signal(signal.SIGALRM, on_alarm)
        sys.unraisablehook = lambda _: signal.setitimer(signal.ITIMER_REAL, 0.01)  # it has hit a finalizer
        for number in range(100):
            with coordd.Client(endpoints, ttl=3600, cluster="") as client:
                client.lock(name).locked()
                try:
                    signal.setitimer(signal.ITIMER_REAL, 0.001 + random.random() / 100)
                    while True:
                        with client.lock(f"{{name}}/{{number}}"):
                            pass
                except (coordd.ClientClosed, coordd.HoldLost, TimeoutError):
                    pass
    """))
    until(lambda: not any(operator.holders("lock", f"{name}/{number}") for number in range(100)))


@pytest.mark.parametrize("exception", ["TimeoutError", "KeyboardInterrupt"])
def test_an_exception_at_each_point_of_a_lock_cycle_is_not_logged_and_frees_the_lock(start, exception):
    """Python runs signal handlers when a function starts and when a C function returns. A profiler sees both."""
    assert_ends_quietly(start(f"""
        import warnings
        warnings.filterwarnings("ignore", "coroutine .* was never awaited")
        sys.unraisablehook = lambda _: None  # the exception has hit a finalizer
        tried, rounds = set(), 0

        def interrupt_at_new_point(frame, event, _):
            point = (event,)
            while frame:
                point, frame = (*point, id(frame.f_code), frame.f_lasti), frame.f_back
            if event in ("call", "c_return") and point not in tried:
                tried.add(point)
                raise {exception}  # this also removes the profiler

        while rounds <= len(tried):  # a finalizer can use up a second point in one round
            rounds += 1
            with coordd.Client(endpoints, ttl=3600, cluster="") as interrupted:
                lock = interrupted.lock(name)
                lock.locked()
                try:
                    sys.setprofile(interrupt_at_new_point)
                    with lock:
                        pass
                    sys.setprofile(None)
                except {exception}:
                    pass
            with client.lock(name):
                pass
        assert rounds > 200, rounds
    """))


@pytest.mark.parametrize("acquire", ["queue(name).get", "election(name).campaign"])
def test_an_exception_of_a_signal_handler_around_a_job_or_a_leadership_leaks_nothing(start, acquire):
    """An exception at any point after the grant must end the hold, so that it is not renewed forever."""
    assert_ends_quietly(start(f"""
        import logging, warnings
        warnings.filterwarnings("ignore", "coroutine .* was never awaited")
        sys.unraisablehook = lambda _: None  # the exception has hit a finalizer
        logging.disable()
        tried, rounds, granted = set(), 0, False

        def interrupt_at_new_point(frame, event, _):
            global granted
            granted |= event == "call" and frame.f_code.co_qualname == "Hold.__init__"
            point, callers = (event,), []
            while frame:
                callers.append(frame.f_code.co_qualname)
                point, frame = (*point, id(frame.f_code), frame.f_lasti), frame.f_back
            # Until the statement calls __enter__, a leadership looks like one that the program keeps for life.
            is_plain = {"campaign" in acquire} and ("_Exit.__get__" in callers or callers[0] == "Hold.__enter__")
            if granted and event in ("call", "c_return") and point not in tried and not is_plain:
                tried.add(point)
                raise KeyboardInterrupt  # this also removes the profiler

        while rounds <= len(tried):
            rounds, granted, name = rounds + 1, False, f"{{sys.argv[2]}}/{{rounds}}"
            client.queue(name).put("mail")
            try:
                sys.setprofile(interrupt_at_new_point)
                with client.{acquire}() as hold:
                    pass
                sys.setprofile(None)
            except KeyboardInterrupt:
                pass
            assert not client._runner.link().sessions.grants()
        assert rounds > 100, rounds
    """))


def test_a_signal_handler_does_not_queue_behind_the_call_that_it_interrupts(start, client, operator, name):
    program = start("""
        signal.signal(signal.SIGUSR1, lambda *_: client.queue(name).get().ack())
        client.queue(name).get().ack()
    """)
    operator.await_waiters("chan", name)
    program.send_signal(signal.SIGUSR1)
    operator.await_waiters("chan", name, 2)
    for item in "ab":
        client.queue(name).put(item)
    assert_ends_quietly(program)


def test_leases_ignore_a_mocked_clock(start):
    assert_ends_quietly(start("""
        from unittest import mock
        with coordd.Client(endpoints, ttl=6, cluster="").lock(name) as hold:
            opened = hold._grant.session.renewed
            with mock.patch("time.time"), mock.patch("time.monotonic", return_value=0):
                while hold._grant.session.renewed is opened:
                    hold.sleep(0.01)
    """))


def test_children_of_a_busy_parent_release_at_their_end(start, operator, name):
    assert_ends_quietly(start("""
        import multiprocessing

        def child(number):
            assert (lock := client.lock(f"{name}/{number}")).acquire()
            if number % 2:
                threading.Timer(0.1, lambda: lock.hold.check()).start()

        def stay_busy():
            while not done.is_set():
                with client._holdings._mutex:
                    client.lock(name).locked()

        done = threading.Event()
        threading.Thread(target=stay_busy).start()
        for number in range(6):
            process = multiprocessing.get_context("fork").Process(target=child, args=[number])
            process.start()
            process.join()
        done.set()
    """))
    until(lambda: not any(operator.holders("lock", f"{name}/{number}") for number in range(6)))


def test_a_child_cannot_end_a_delivery_of_its_parent(start):
    assert_ends_quietly(start("""
        import contextlib, multiprocessing
        client.queue(name).put("mail")
        job = client.queue(name).get()

        def child():
            with contextlib.suppress(coordd.HoldLost):
                job.ack()
            client.close()

        process = multiprocessing.get_context("fork").Process(target=child)
        process.start()
        process.join()
        job.ack()
    """))


def test_greenlets_wait_for_each_other_and_are_told_alone(start):
    needs("gevent")
    assert_ends_quietly(start("""
        import warnings
        warnings.simplefilter("ignore")  # gevent patches after the import of ssl, as with gunicorn --preload
        import gevent.monkey
        gevent.monkey.patch_all()
        import logging
        logging.disable()
        holds, told = [], gevent.event.Event()

        def hold_until_lost():
            try:
                with client.lock(name) as hold:
                    hold.on_lost(told.set)
                    holds.append(hold)
                    hold.sleep(3600)
            except coordd.HoldLost:
                return "lost"

        greenlets = [gevent.spawn(hold_until_lost) for _ in range(3)]
        for _ in greenlets:
            while not holds:
                gevent.sleep(0.01)
            assert asyncio._get_running_loop() is None
            gevent.get_hub().threadpool.apply(holds.pop()._grant.session.lose, ["the test wants it"])
        assert [greenlet.get() for greenlet in greenlets] == ["lost"] * 3 and told.wait(60)

        with coordd.Client(endpoints, ttl=6, cluster="").lock(name) as hold:
            opened = hold._grant.session.renewed
            while hold._grant.session.renewed is opened:  # no other greenlet runs until the renewal
                gevent.monkey.get_original("time", "sleep")(0.01)
    """))


def test_waits_leave_files_to_renewals_and_to_the_program(start):
    assert_ends_quietly(start("""
        import resource
        resource.setrlimit(resource.RLIMIT_NOFILE, (128, 128))

        async def main():
            waits = []
            while not (refused := [wait for wait in waits if wait.done()]):
                waits.append(asyncio.create_task(aclient.event(name).wait()))
                await aclient.event(name).is_set()
            assert all("ulimit -n" in str(wait.exception()) for wait in refused)
            open(os.devnull).close()
            for wait in waits:
                wait.cancel()
            await asyncio.gather(*waits, return_exceptions=True)

        asyncio.run(main())
    """))


def test_a_waiting_thread_does_not_poll(start, client, name):
    with client.lock(name):
        program = start("""
            calls = []
            sys.setprofile(lambda *_: calls.append(time.monotonic()))
            client.lock(name).acquire(timeout=1)
            sys.setprofile(None)
            assert max(later - earlier for earlier, later in zip(calls, calls[1:])) > 0.3
        """)
        assert_ends_quietly(program)


def test_ctrl_c_stops_a_worker_in_order(start, client, name):
    client.queue(name).put("mail")
    program = start("""
        try:
            client.queue(name).work(lambda job: print("working") or job.sleep(3600), grace=0.1)
        except KeyboardInterrupt:
            pass
    """)
    assert program.stdout.readline() == "working\n"
    program.send_signal(signal.SIGINT)
    assert_ends_quietly(program)
    assert client.queue(name).get().attempt == 1
