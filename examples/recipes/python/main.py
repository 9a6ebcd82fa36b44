"""Runs one of the Python recipes from docs/recipes.md.

In the root of the repository:

    PYTHONPATH=clients/python/src python3 examples/recipes/python/main.py run-under-lock
"""

import contextlib
import sys
from collections.abc import Callable

import coordd
import recipes


def main(name: str = "", *args: str) -> None:
    """Run the recipe with the given name."""
    with contextlib.suppress(KeyboardInterrupt), coordd.Client(name="recipe") as client:
        known: dict[str, Callable[[], None]] = {
            "run-under-lock": lambda: recipes.run_under_lock(client),
            "skip-if-busy": lambda: recipes.skip_if_busy(client),
            "wait-with-timeout": lambda: recipes.wait_with_timeout(client, float(args[0])),
            "fenced-write": lambda: recipes.fenced_write(client, args[0]),
            "read-catalog": lambda: recipes.read_catalog(client),
            "write-catalog": lambda: recipes.write_catalog(client),
            "stop-on-loss": lambda: recipes.stop_on_loss(client),
            "use-slot": lambda: recipes.use_slot(client),
            "lead": lambda: recipes.lead(client, args[0]),
            "find-leader": lambda: recipes.find_leader(client),
            "submit-job": lambda: recipes.submit_job(client, args[0]),
            "process-jobs": lambda: recipes.process_jobs(client),
            "limit-rate": lambda: recipes.limit_rate(client, list(args)),
        }
        if name not in known:
            sys.exit(f"name one of the recipes {', '.join(sorted(known))}")
        known[name]()


if __name__ == "__main__":
    main(*sys.argv[1:])
