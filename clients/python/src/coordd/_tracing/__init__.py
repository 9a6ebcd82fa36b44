"""Inspects and traces the program's code, so that a block can be stopped safely after its hold is lost.

    flow, bytecode    the control flow of a function; the instructions at which it can be interrupted
    frames            which library a frame belongs to, and whether it is running cleanup code
    coroutines        what a suspended coroutine awaits, and which exceptions it is handling
    tracer            runs a function before each instruction of a thread
    rollbacks         lets `except Exception` clauses roll back, although an interrupt is not an Exception

The `_interrupt` modules of `sync` and `aio` decide when to interrupt. Nothing is traced before a loss.
All analysis uses bytecode, because a program may be deployed without its source.
"""
