"""A placeholder for a real program's work."""

import select
import sys

import coordd

STEP = 0.05  # seconds


class WorkFailed(Exception):
    """The work did not succeed."""


def work(task: str, hold: coordd.Hold | None = None) -> None:
    """Print the task and read a line. Raise WorkFailed with that line unless it is empty.

    Like all work under a hold, it proceeds in short steps and checks the hold between them. If it continued after a
    loss, the process would exit with code 79.
    """
    print(task, flush=True)
    with open(sys.stdin.fileno(), "rb", buffering=0, closefd=False) as answers:  # select does not see buffered lines
        while not select.select([answers], [], [], STEP)[0]:
            if hold:
                hold.check()
        if answer := answers.readline().decode().strip():
            raise WorkFailed(answer)
