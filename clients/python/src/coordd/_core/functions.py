"""Decides whether a function of the program has done its work, and whether its exception stops the program."""

import asyncio
import inspect
import threading
import traceback
from collections.abc import AsyncGenerator, Coroutine, Generator
from typing import TypeIs

from . import native

_PLAIN = {bool, int, float, str, bytes, tuple, list, dict}


def check_function(function: object) -> None:
    """Raise TypeError unless calling this runs its code."""
    if not callable(function):
        raise TypeError(f"{function!r} is not callable; pass the function without calling it")
    if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
        raise TypeError(f"{function!r} is a generator function, so calling it does not run it; remove its `yield`")


def is_pool_map(result: object) -> TypeIs[Generator[object]]:
    """Report whether this is the result of `Executor.map`, the only generator whose work has already been started."""
    frame = result.gi_frame if inspect.isgenerator(result) else None
    return frame is not None and frame.f_globals.get("__package__") == "concurrent.futures"


def check_result(result: object) -> None:
    """Raise TypeError if a function has returned work that has yet to run."""
    if type(result) in _PLAIN:  # the checks below take longer than a short job
        return
    if isinstance(result, (Coroutine, asyncio.Future)):
        if inspect.iscoroutine(result) and inspect.getcoroutinestate(result) == inspect.CORO_CREATED:
            result.close()  # otherwise Python reports the same mistake again
        raise TypeError(f"the function returned {result!r}, which nothing awaits; use AsyncClient")
    if isinstance(result, (Generator, AsyncGenerator, map)):
        raise TypeError(f"the function returned {result!r}, which nothing runs; iterate over it inside the function")


def stops_program(error: BaseException) -> bool:
    """Report whether an exception that a function has raised is meant for the program, and so is not its failure.

    Under asyncio and gevent, functions run in the main thread, so a signal handler can raise its exception in them.
    """
    green = native.gevent()
    if isinstance(error, KeyboardInterrupt):  # the default handler leaves no frame
        return bool(green) or threading.current_thread() is threading.main_thread()
    if isinstance(error, SystemExit):
        for frame, _ in traceback.walk_tb(error.__traceback__):  # a handler's argument is the frame that it interrupts
            values = (each for local in list(frame.f_locals.values())
                      for each in (local if type(local) is tuple else [local]))  # it may take *args
            if frame.f_back and any(each is frame.f_back for each in values):
                return True
    return bool(green) and isinstance(error, green.GreenletExit)
