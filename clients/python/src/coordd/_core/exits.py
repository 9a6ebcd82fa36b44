"""Calls functions at exit, also in a child of `multiprocessing`, which drops inherited `atexit` functions."""

import atexit
import multiprocessing
import os
import threading
from collections.abc import Callable
from importlib import import_module

from .native import THREAD_NAME

_Function = Callable[[list[threading.Thread]], None]

_functions: set[_Function] = set()
_children: set[int] = set()  # the ids of the processes that have a finalizer


def register(function: _Function) -> None:
    """Call the function at the end of this process. Its argument lists the program's daemon threads that still run."""
    _functions.add(function)
    if multiprocessing.parent_process() and os.getpid() not in _children:
        _children.add(os.getpid())
        import_module("multiprocessing.util").Finalize(None, _end, exitpriority=-1_000)


def unregister(function: _Function) -> None:
    """Undo `register`."""
    _functions.discard(function)


@atexit.register  # at the import, so that the program's own functions run before it and can use the client
def _end() -> None:
    for function in list(_functions):
        function(_other_threads())


def _other_threads() -> list[threading.Thread]:
    return [each for each in threading.enumerate() if each is not threading.main_thread() and each.name != THREAD_NAME]
