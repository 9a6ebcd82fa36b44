"""Warns about programs in which the client cannot renew its leases: those that use eventlet, or that daemonize.

Each warning is logged once, in the caller's thread. Under eventlet, the log's own thread might not get to run, and the
parent of a daemon exits immediately.
"""

from __future__ import annotations

import os
import sys
import threading

from . import events, native
from .sessions import Sessions

# The children of these modules never return to the code that started them.
_PROCESS_MANAGERS = {"multiprocessing", "subprocess", "billiard", "gunicorn"}

_clients: set[Sessions] = set()  # of this process
_warned: set[str] = set()


def register(sessions: Sessions) -> None:
    """Check the host of a new client, and watch for forks until the client is closed."""
    _clients.add(sessions)
    sessions.closed.listen(lambda: _clients.discard(sessions))
    if (patcher := sys.modules.get("eventlet.patcher")) and patcher.is_monkey_patched("thread"):
        _warn_once("eventlet", "coordd cannot renew leases or interrupt blocks while a green thread computes, so a "
                               "block can continue without its lock; use gevent or real threads")


def _check_fork() -> None:
    holders = [holder for sessions in list(_clients) for holder in sessions.holders()]
    # The blocks of other threads do not continue in the child.
    if any(not isinstance(holder, threading.Thread) or holder is threading.current_thread() for holder in holders):
        modules = (str(frame.f_globals.get("__name__")) for frame in native.stack(sys._getframe()))
        if all(_PROCESS_MANAGERS.isdisjoint(module.split(".")) for module in modules):
            _warn_once("os.fork", "the child does not inherit this process's coordd locks and other holds, and is not "
                                  "interrupted when they end; a daemon must acquire its locks after it forks")


def _warn_once(what: str, reason: str) -> None:
    if what not in _warned:
        _warned.add(what)
        events.write("failed", object=what, reason=reason)


if hasattr(os, "register_at_fork"):  # Windows cannot fork
    os.register_at_fork(after_in_parent=_check_fork, after_in_child=_clients.clear)
