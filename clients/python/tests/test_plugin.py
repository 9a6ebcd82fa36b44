"""Tests of coordd.testing and of the pytest plugin."""

import os
import subprocess
import sys
import tempfile

import pytest

import coordd
from coordd import testing
from support import SOURCES


@pytest.fixture
def temporary(tmp_path, monkeypatch):
    """Return the directory in which nodes get their data."""
    directory = tmp_path / "temporary"
    directory.mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(directory))
    return directory


@pytest.fixture
def started(monkeypatch):
    """Return the list of the processes that the test starts."""
    processes = []

    def popen(*args, start=subprocess.Popen, **kwargs):
        processes.append(start(*args, **kwargs))
        return processes[-1]

    monkeypatch.setattr(subprocess, "Popen", popen)
    return processes


def script(path, text):
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)
    return path


def test_nodes_are_separate_and_leave_nothing_behind(coordd_client, name, temporary, started, monkeypatch):
    monkeypatch.setenv("COORDD_CONFIG", str(temporary / "missing.json"))
    with pytest.raises(KeyError), testing.node() as endpoints, coordd.Client(endpoints, cluster="") as client:
        with coordd_client.lock(name), client.lock(name, timeout=0):
            assert list(temporary.iterdir())
        raise KeyError
    assert [process.returncode for process in started] == [0]
    assert not list(temporary.iterdir())


def test_a_missing_program_says_how_to_get_it(tmp_path, monkeypatch):
    monkeypatch.delenv("COORDD_BINARY", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(coordd.Error, match="coordd was not found.*make build.*COORDD_BINARY"), testing.node():
        pytest.fail("a node was started")


def test_a_node_that_ends_shows_its_log(tmp_path, temporary, monkeypatch):
    script(tmp_path / "coordd", "echo 'the disk is full' >&2; exit 3")
    monkeypatch.delenv("COORDD_BINARY", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(coordd.Error, match="(?s)status 3.*the disk is full"), testing.node():
        pytest.fail("a node was started")
    assert not list(temporary.iterdir())


def test_a_node_that_does_not_become_ready_is_stopped(tmp_path, temporary, started):
    program = script(tmp_path / "slow", "exec sleep 600")
    with pytest.raises(coordd.Error, match="not ready after 0.1 s"), testing.node(program, timeout=0.1):
        pytest.fail("a node was started")
    assert [process.returncode for process in started] == [-15]
    assert not list(temporary.iterdir())


@pytest.fixture
def run_pytest(request, pytester, monkeypatch):
    monkeypatch.setenv("PYTHONPATH", str(SOURCES), prepend=os.pathsep)
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    if os.sep in (binary := os.environ.get("COORDD_BINARY", "")):  # pytester changes the directory
        monkeypatch.setenv("COORDD_BINARY", str(request.config.invocation_params.dir / binary))

    def run(source):
        pytester.makepyfile(source)
        return pytester.runpytest_subprocess("-p", "coordd.pytest_plugin", "-W", "error")

    return run


def test_the_fixtures_ignore_the_environment_and_close_their_clients(run_pytest, tmp_path, monkeypatch):
    monkeypatch.setenv("COORD_ENDPOINTS", "not an address")
    monkeypatch.setenv("COORD_CLUSTER", "0" * 32)
    monkeypatch.setenv("COORD_TOKEN", "not a token")
    for variable in "COORD_CACERT", "COORD_CERT", "COORD_KEY", "COORD_TOKEN_FILE":
        monkeypatch.setenv(variable, str(tmp_path / "missing"))
    run_pytest("""
        import asyncio

        def test_forgets_to_release(coordd_client, coordd_async_client):
            assert coordd_client.lock("a").acquire()
            assert asyncio.run(coordd_async_client.lock("b").acquire())
            coordd_client.lock("c").__enter__()

        def test_finds_them_free(coordd_client):
            assert not any(coordd_client.lock(name).locked() for name in "abc")
    """).assert_outcomes(passed=2)


def test_work_that_outlasts_its_hold_fails_its_test_and_not_the_run(run_pytest):
    result = run_pytest("""
        import time

        def test_ignores_its_loss(coordd_client, _coordd_overruns):
            (lock := coordd_client.lock("a")).acquire()
            lock.hold._grant.session.lose("the test wants it", over=True)
            while not _coordd_overruns:
                time.sleep(0.01)

        def test_next(): ...
    """)
    result.assert_outcomes(passed=2, errors=1)
    result.stdout.fnmatch_lines(["outside of pytest, the process would exit: lock a was lost because the test*"])


def test_only_tests_that_need_a_node_fail_without_the_program(run_pytest, tmp_path, monkeypatch):
    monkeypatch.setenv("COORDD_BINARY", str(tmp_path / "missing"))
    result = run_pytest("""
        def test_with(coordd_client): ...
        def test_without(): ...
    """)
    result.assert_outcomes(passed=1, errors=1)
    result.stdout.fnmatch_lines(["the program *missing was not found*set COORDD_BINARY*"])


def test_importing_coordd_does_not_import_pytest():
    code = "import sys, coordd, coordd.fence, coordd.testing; assert 'pytest' not in sys.modules"
    subprocess.run([sys.executable, "-c", code], cwd=SOURCES, check=True)
