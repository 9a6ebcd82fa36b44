"""Tells whether a task works under a hold. Only the module of this name for threads needs the stack for that."""


class Scope:
    """The work of a hold."""

    def __init__(self, function: object = None) -> None:
        """Note nothing."""

    def is_running(self) -> bool:
        """Report whether the task that has the hold still does this work. Tasks are not reused, so it does."""
        return True
