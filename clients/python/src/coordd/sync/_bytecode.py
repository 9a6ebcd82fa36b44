"""Finds the instructions of a function at which an exception skips no cleanup.

It reads bytecode, because a program may be deployed without its source.
"""

from __future__ import annotations

import dis
import functools
from types import CodeType

_GOTOS = {"JUMP_ABSOLUTE", "JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT"}
_EXITS = {"RETURN_VALUE", "RETURN_CONST", "RAISE_VARARGS"}
_HANDLER_ENDS = {"POP_EXCEPT", "RERAISE", "END_ASYNC_FOR", "WITH_EXCEPT_START"}
_MATCHES = {"CHECK_EXC_MATCH", "CHECK_EG_MATCH", "JUMP_IF_NOT_EXC_MATCH"}
_WORK = ("LOAD_FAST", "LOAD_GLOBAL", "LOAD_NAME", "LOAD_DEREF", "FOR_ITER")
_FALLIBLE = ("LOAD_", "STORE_", "PRECALL", "CALL", "FOR_ITER")


class Analysis:
    """The interrupt points of a function, as offsets, and the lines of its handlers."""

    def __init__(self, code: CodeType) -> None:
        """Read the bytecode. `analyse` caches the result."""
        self.starts: set[int] = set()  # a line has only loaded values so far, or a loop repeats
        self.calls: set[int] = set()  # other than the call of `__exit__` that ends a `with` block
        self._steps = steps = list(dis.get_instructions(code))
        self._index = {step.offset: index for index, step in enumerate(steps)}
        self._lines: list[int] = []
        lines, table = dict(dis.findlinestarts(code)), getattr(dis.Bytecode(code), "exception_entries", [])
        loops = {step.argval for step in steps if "JUMP" in step.opname and step.argval <= step.offset}

        def protection(offset: int) -> list[int]:
            return [entry.target for entry in table if entry.start <= offset < entry.end]

        line, loading, works, exiting = 0, False, False, False
        for step in steps:
            name = step.opname
            if lines.get(step.offset) or step.offset in loops:
                line, loading, works = lines.get(step.offset) or line, True, False
            self._lines.append(line)
            works = works or name.startswith(_WORK)  # unlike `try:` and the end of a `with` block
            repeats = name in ("JUMP_ABSOLUTE", "JUMP_BACKWARD") and step.argval <= step.offset
            if loading and works and name.startswith(_FALLIBLE):
                self.starts.add(step.offset)
            elif repeats and protection(step.offset) == protection(step.argval):
                self.starts.add(step.offset)
            elif name.startswith("CALL") and "INTRINSIC" not in name and not exiting:
                self.calls.add(step.offset)
            loading = loading and name.startswith(("LOAD_", "PUSH_NULL", "BUILD_", "EXTENDED_ARG", "NOP"))
            exiting = step.argrepr == "None" or exiting and name in ("DUP_TOP", "PRECALL")

        # The compiler copies a `finally` clause for each way out, so the lines of its handler are those of all copies.
        roots = [index + 1 for index, step in enumerate(steps) if step.opname == "PUSH_EXC_INFO"]
        roots += [self._index[step.argval] for step in steps if step.opname == "SETUP_FINALLY"]
        self.finally_clauses = [self._finally_lines(root) for root in roots if steps[root].opname != "POP_TOP"]

    def _finally_lines(self, root: int) -> set[int]:
        seen, todo = set(), [root]
        while todo:
            index = todo.pop()
            step = self._steps[index]
            if step.opname in _MATCHES:  # it is an `except` clause
                return set()
            if index in seen or step.opname in _HANDLER_ENDS:
                continue
            seen.add(index)
            if step.opcode in dis.hasjrel + dis.hasjabs and not step.opname.startswith("SETUP_"):
                todo.append(self._index[step.argval])
            if step.opname not in _GOTOS | _EXITS:
                todo.append(index + 1)
        return {self._lines[index] for index in seen}


def analyse(code: CodeType) -> Analysis:
    """Return the analysis of a function."""
    return _analyse(code, id(code))  # functions that differ only in their line numbers can be equal


@functools.lru_cache(maxsize=1_024)
def _analyse(code: CodeType, _: int) -> Analysis:
    return Analysis(code)
