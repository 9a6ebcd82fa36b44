"""A placeholder for a real program's work."""

import sys


class WorkFailed(Exception):
    """The work did not succeed."""


def work(task: str) -> None:
    """Print the task and read a line. Raise WorkFailed with that line unless it is empty."""
    print(task, flush=True)
    if answer := sys.stdin.readline().strip():
        raise WorkFailed(answer)
