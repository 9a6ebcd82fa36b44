"""Pack the flit_core of this Python into a wheel in the working directory, so that pip can build without an index."""

import importlib.metadata
import pathlib
import zipfile

import flit_core

version = importlib.metadata.version("flit_core")
packages = pathlib.Path(flit_core.__file__).parent.parent
with zipfile.ZipFile(f"flit_core-{version}-py3-none-any.whl", "w") as wheel:
    for directory in ("flit_core", f"flit_core-{version}.dist-info"):
        for path in (packages / directory).rglob("*"):
            if path.is_file() and path.suffix != ".pyc":
                wheel.write(path, path.relative_to(packages))
