"""Installs packages from conda-forge with rattler, conda's client library: conda.py DIRECTORY PACKAGE..."""

import asyncio
import os
import sys

from rattler import VirtualPackage, install, solve


async def main(directory: str, *packages: str) -> None:
    records = await solve(["conda-forge"], packages, virtual_packages=VirtualPackage.detect())
    await install(records, directory, show_progress=False)


asyncio.run(main(*sys.argv[1:]))
# rattler's threads may still call into Python, which then aborts while it shuts down.
os._exit(0)
