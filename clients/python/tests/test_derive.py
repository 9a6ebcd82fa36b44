"""The classes for threads are derived from those for asyncio."""

import runpy

from support import SOURCES


def test_the_derived_modules_are_current():
    derived = runpy.run_path(str(SOURCES.parent / "derive.py"))["derive"]()
    present = {path: path.read_text() for path in SOURCES.glob("coordd/sync/[!_]*.py")}
    assert derived and present == derived, "change src/coordd/aio, and run derive.py"
