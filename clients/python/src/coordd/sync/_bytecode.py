"""Finds the places in a function at which an exception would skip its clean-up.

It reads bytecode, because a program need not have its source. It knows that of CPython 3.9 to 3.14.
"""

from __future__ import annotations

import dis
import functools
import sys
from types import CodeType, FrameType

_GOTOS = {"JUMP_ABSOLUTE", "JUMP_FORWARD", "JUMP_BACKWARD", "JUMP_BACKWARD_NO_INTERRUPT"}
_ENDS_OF_HANDLERS = {"POP_EXCEPT", "RERAISE", "END_ASYNC_FOR", "WITH_EXCEPT_START"}
_EXITS = {"RETURN_VALUE", "RETURN_CONST", "RAISE_VARARGS"}
_BEGINNINGS_OF_WORK = ("LOAD_", "PUSH_NULL", "BUILD_", "FOR_ITER")


def is_in_handler(frame: FrameType, block_line: int = 0) -> bool:
    """Report whether the frame runs an `except` or `finally` clause, other than those around a block at this line."""
    return any(frame.f_lineno in lines and block_line not in lines for lines in _analyse(frame.f_code).handlers)


def can_raise(frame: FrameType) -> bool:
    """Report whether the line that the frame begins could as well raise an exception by itself.

    `try:` cannot, nor can the line of a `with` statement, which runs again just before `__exit__`.
    """
    return _analyse(frame.f_code).can_raise(frame.f_lasti)


class _Analysis:
    def __init__(self, code: CodeType) -> None:
        self._steps = list(dis.get_instructions(code))
        self._index = {step.offset: index for index, step in enumerate(self._steps)}
        self._lines, starts, line = [], dict(dis.findlinestarts(code)), 0
        for step in self._steps:
            self._lines.append(line := starts.get(step.offset) or line)
        self._table = getattr(dis.Bytecode(code), "exception_entries", [])  # since Python 3.11

        numbered = list(enumerate(self._steps))
        # The compiler copies a `finally` clause for each way out, so the lines of its handler are those of all copies.
        roots = [index + 1 for index, step in numbered if step.opname == "PUSH_EXC_INFO"]
        roots += [self._index[step.argval] for step in self._steps if step.opname == "SETUP_FINALLY"]
        self.handlers = [self._lines_of_handler(root) for root in roots]

        self._exits = {self._lines[index] for index, step in numbered
                       if step.opname == "WITH_EXCEPT_START" and sys.version_info >= (3, 10)}
        self._jumps: set[int] = set()
        if (3, 12) <= sys.version_info < (3, 14):  # an exception at a jump within a line skips the frame's handlers
            for index, step in numbered:
                if step.opname == "JUMP_BACKWARD" and self._lines[index] == self._lines[self._index[step.argval]]:
                    self._jumps |= {index, self._index[step.argval]}

    def can_raise(self, offset: int) -> bool:
        index = self._index.get(offset)
        if index is None or index in self._jumps or self._lines[index] in self._exits:
            return False
        return self._works(index)

    def _lines_of_handler(self, root: int) -> set[int]:
        seen, todo = set(), [root]
        while todo:
            index = todo.pop()
            step = self._steps[index]
            if index in seen or step.opname in _ENDS_OF_HANDLERS:
                continue
            seen.add(index)
            if step.opcode in dis.hasjrel + dis.hasjabs and not step.opname.startswith("SETUP_"):
                todo.append(self._index[step.argval])
            if step.opname not in _GOTOS | _EXITS:
                todo.append(index + 1)
        return {self._lines[index] for index in seen}

    def _works(self, start: int) -> bool:
        """Report whether an instruction begins an expression, repeats a loop, or is in a loop that does nothing."""
        path, index = [], start
        while index not in path and (step := self._steps[index]).opname in ("NOP", "EXTENDED_ARG", *_GOTOS):
            path.append(index)
            index = self._index[step.argval] if step.opname in _GOTOS else index + 1
        if len({self._handler_of(each) for each in (*path, index)}) > 1:  # the compiler protects only what can raise
            return False
        if index in path:
            return index == start
        direct = all(self._steps[each].opname in ("EXTENDED_ARG", "JUMP_BACKWARD") for each in path)
        return direct and self._steps[index].opname.startswith(_BEGINNINGS_OF_WORK)

    def _handler_of(self, index: int) -> int | None:
        offset = self._steps[index].offset
        return next((int(entry.target) for entry in self._table if entry.start <= offset < entry.end), None)


def _analyse(code: CodeType) -> _Analysis:
    return _analyse_once(code, id(code))  # functions that differ only in their lines can be equal


@functools.lru_cache(maxsize=1_024)
def _analyse_once(code: CodeType, _: int) -> _Analysis:
    return _Analysis(code)
