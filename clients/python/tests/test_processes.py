"""Programs that get a signal, fork, exit or are killed."""

import signal

import pytest

from support import PATIENCE, Job, assert_blocked, assert_ends_quietly, results, until


def test_ctrl_c_ends_a_wait_and_the_program_can_go_on(start, client, operator, name):
    with client.lock(name):
        program = start("""
            try:
                client.lock(name).acquire()
            except KeyboardInterrupt:
                sys.stdin.read()
            assert client.lock(name).acquire()
        """)
        operator.await_waiters("lock", name)
        program.send_signal(signal.SIGINT)
        until(lambda: not operator.waiters("lock", name))
    assert_ends_quietly(program)


@pytest.mark.parametrize("wait", ["hold.sleep(3600)", "client.flight(name).do('k', lambda _: time.sleep(3600))"])
def test_ctrl_c_ends_a_wait_even_if_it_interrupts_no_system_call(start, wait):
    """A signal that another thread receives has the same effect as one that arrives just before the system call."""
    assert_ends_quietly(start(f"""
        from coordd._core import native

        def interrupt(main):
            seen = 0
            while seen < 10:
                time.sleep(0.01)
                seen = seen + 1 if sys._current_frames()[main].f_code.co_filename == native.__file__ else 0
            signal.pthread_kill(threading.get_ident(), signal.SIGINT)

        with client.lock(name) as hold:
            threading.Thread(target=interrupt, args=[threading.get_ident()]).start()
            try:
                {wait}
            except KeyboardInterrupt:
                os._exit(0)
        sys.exit("the wait returned")
    """))


def test_ctrl_c_in_a_block_releases_the_lock(start, operator, name):
    program = start("""
        try:
            with client.lock(name) as hold:
                print("holding")
                hold.sleep(3600)
        except KeyboardInterrupt:
            sys.stdin.read()
    """)
    assert program.stdout.readline() == "holding\n"
    program.send_signal(signal.SIGINT)
    until(lambda: not operator.holders("lock", name))
    assert_ends_quietly(program)


def test_ctrl_c_in_a_wait_for_a_condition_takes_the_lock_again(start, operator, name):
    program = start("""
        with client.condition(name) as hold:
            try:
                client.condition(name).wait()
            except KeyboardInterrupt:
                assert [holder.token for holder in client.lock(name).holders()] == [hold.token]
    """)
    operator.await_waiters("cond", name)
    program.send_signal(signal.SIGINT)
    assert_ends_quietly(program)


def test_ctrl_c_ends_an_event_loop_and_its_holds(start, operator, name):
    program = start("""
        async def main():
            async with aclient.lock(name):
                await aclient.event(name).wait()
        try:
            asyncio.run(main())
        except KeyboardInterrupt:
            sys.stdin.read()
    """)
    operator.await_waiters("once", name)
    program.send_signal(signal.SIGINT)
    until(lambda: not operator.holders("lock", name) and not operator.waiters("once", name))
    assert_ends_quietly(program)


def test_exit_without_close_releases_everything(start, operator, name):
    assert_ends_quietly(start("""
        assert client.lock(name).acquire()
        assert asyncio.run(aclient.semaphore(name).acquire())
        client.election(name).campaign().__enter__()  # no thread is left that could continue this block
    """))
    until(lambda: not any(operator.holders(kind, name) for kind in ("lock", "semaphore", "election")))


@pytest.mark.parametrize("method", ["__enter__", "acquire"])
def test_exit_leaves_a_hold_to_a_daemon_thread(start, operator, name, method):
    assert_ends_quietly(start(f"""
        def work():
            client.lock(name).{method}()
            entered.set()
            time.sleep(3600)

        client.lock(name + "/main").acquire()
        entered = threading.Event()
        threading.Thread(target=work, daemon=True).start()
        entered.wait()
    """))
    assert operator.holders("lock", name) and not operator.holders("lock", f"{name}/main")


def test_a_forked_child_has_its_own_holds_and_leaves_those_of_its_parent(start, operator, name):
    assert_ends_quietly(start("""
        import warnings
        warnings.simplefilter("ignore", DeprecationWarning)  # Python warns of a fork with threads
        lock = client.lock(name)
        try:
            with lock as hold:
                child = os.fork()
                if child == 0:
                    assert hold.lost and not lock.acquire(blocking=False)
                    assert client.lock(name + "/child").acquire()
                else:
                    assert os.waitpid(child, 0)[1] == 0
                    assert [(holder.pid, holder.token) for holder in lock.holders()] == [(os.getpid(), hold.token)]
        except coordd.HoldLost as error:
            assert child == 0 and "parent" in str(error)
        else:
            assert child != 0
    """))
    until(lambda: not operator.holders("lock", f"{name}/child"))


@pytest.mark.parametrize("method", ["__enter__", "acquire"])
@pytest.mark.parametrize("forks", [1, 2])
def test_a_daemon_that_was_forked_under_a_lock_exits(start, name, method, forks):
    _, errors = start(f"""
        client.lock(name).{method}()
        for _ in range({forks}):
            if os.fork():
                os._exit(0)
        time.sleep(2 * {PATIENCE})
    """).communicate(timeout=PATIENCE)  # the daemon has the pipes
    assert f"forked under lock {name}" in errors and "a daemon must acquire its locks after it forks" in errors


@pytest.mark.parametrize("fork", ["leaves", "fenced", "other thread", "multiprocessing"])
def test_a_child_that_is_not_working_under_the_lock_outlives_its_parent(start, fork):
    output, errors = start(f"""
        import contextlib, multiprocessing, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        parent, (reader, writer) = os.getpid(), os.pipe()

        def outlive():
            os.write(writer, b"!")
            while os.getppid() == parent:
                time.sleep(0.01)
            time.sleep(0.3)
            print("alive")
            os._exit(0)

        with contextlib.suppress(coordd.HoldLost), client.lock(name, interrupt={fork != "fenced"}):
            if {fork == "multiprocessing"}:
                multiprocessing.get_context("fork").Process(target=outlive).start()
            elif {fork == "other thread"}:
                threading.Thread(target=lambda: os.fork() or outlive()).start()
            elif not os.fork() and {fork == "fenced"}:
                outlive()
            if os.getpid() == parent:
                os.read(reader, 1)
                os._exit(0)
        outlive()
    """).communicate(timeout=PATIENCE)
    assert (output, errors) == ("alive\n", "")


def test_ordinary_child_processes_are_unaffected(start):
    assert_ends_quietly(start("""
        import multiprocessing, subprocess, warnings
        warnings.simplefilter("ignore", DeprecationWarning)
        with client.lock(name), multiprocessing.get_context("fork").Pool(1):
            subprocess.run("true", preexec_fn=os.setsid)
            other = threading.Thread(target=lambda: os.fork() or os._exit(0))
            other.start()
            other.join()
        if not os.fork():
            os._exit(0)
    """))


def test_another_party_takes_the_place_of_one_that_was_killed(start, client, operator, name):
    barrier = client.barrier(name, 3)
    program = start("client.barrier(name, 3).wait()")
    until(lambda: barrier.n_waiting == 1)
    [killed] = operator.holders("semaphore", f"{name}/barrier")
    jobs = [Job(barrier.wait)]
    until(lambda: barrier.n_waiting == 2)
    program.kill()
    operator.revoke(killed)  # as the end of its lease would
    until(lambda: barrier.n_waiting == 1)

    jobs.append(Job(barrier.wait))
    until(lambda: barrier.n_waiting == 2)
    assert_blocked(*jobs)
    assert sorted([barrier.wait(), *results(jobs)]) == [0, 1, 2]
    assert sorted(results([Job(barrier.wait) for _ in range(3)])) == [0, 1, 2]
    assert not operator.request(f"/v1/objects?kind=wait_group&prefix={name}/")["objects"]  # it was cut short


def test_a_party_that_is_killed_in_the_action_does_not_leave_the_others_waiting(start, client, operator, name):
    barrier = client.barrier(name, 2)
    job = Job(barrier.wait)
    until(lambda: barrier.n_waiting == 1)
    program = start("client.barrier(name, 2, lambda: os.kill(os.getpid(), signal.SIGKILL)).wait()")
    assert program.wait(PATIENCE) == -signal.SIGKILL
    for session in operator.request("/v1/sessions")["sessions"]:
        if session["who"]["metadata"].get("pid") == str(program.pid):
            operator.revoke(session)  # as the end of its lease would
    until(lambda: barrier.n_waiting == 1)
    assert sorted([barrier.wait(), job.result()]) == [0, 1]


def test_a_burst_of_releases_needs_few_connections_and_ends_before_the_exit(start, client, name):
    assert_ends_quietly(start("""
        async def main():
            locks = [aclient.lock(f"{name}/{number}") for number in range(500)]
            for lock in locks:
                await lock.acquire()
            connections = []
            sys.addaudithook(lambda event, _: event == "socket.connect" and connections.append(1))
            await asyncio.gather(*(lock.release() for lock in locks))
            assert 0 < len(connections) < 256, len(connections)

        asyncio.run(main())
    """))
    assert not any(client.lock(f"{name}/{number}").locked() for number in range(0, 500, 7))
