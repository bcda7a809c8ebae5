"""The library's figures. They are printed, not checked."""

import re
import statistics
import time

from device import Device
from stage import MPV, PROGRAMS, ROOT, Stage, is_fed, status, until


class Figures(Stage):
    def test_first_picture(self) -> None:
        source, times = self.broadcast(), {False: [], True: []}
        # The CDN answers after 20 ms.
        self.cdn.delay = 0.02
        for uses_library in [False, True] * 15:
            begun = time.monotonic()
            viewer = uses_library and self.viewer(source)
            self.run_program(*MPV[:-1], "--frames=1", viewer.url if viewer else source)
            times[uses_library].append(time.monotonic() - begun)
            if viewer:
                viewer.close()
        alone, library = (statistics.median(it) for it in times.values())
        print(f"first picture: {library:.3f} s, {library / alone:.2f} times that of mpv at the CDN")

    def test_size_and_memory(self) -> None:
        source, library, app = self.broadcast(), self.dir / "libespalier.so", self.dir / "serve"
        self.run_program("strip", "-o", library, PROGRAMS / library.name)
        self.run_program("cc", ROOT / "peer/library/tests/serve.c", "-I", ROOT / "peer/library/include", library, "-o", app)
        options = ["source", source, "endpoints", self.endpoint, "channel", "news", "token", self.token]
        apps = {it: self.start(it, app, *options, "consent", it) for it in ("share", "receive")}
        for name in apps:
            self.start(f"mpv-{name}", *MPV, until(name, lambda: re.search(r"URL=(\S+)\s", self.log(name)))[1])
        until("a minute", lambda: re.search(r"from peers 4\d{7}", self.log("receive")))
        print(f"the library, stripped: {library.stat().st_size / 1e6:.1f} MB")
        for name, process in apps.items():
            kept = int(re.findall(r"memory (\d+)\n", self.log(name))[-1])
            print(f"{name}: {kept / 1e6:.0f} MB of media, and {(int(status('VmRSS', process.pid)) * 1024 - kept) / 1e6:.0f} MB beside them")

    def test_another_address(self) -> None:
        self.create(self.source())
        self.app()
        device, times = Device(self), []
        for number in range(3, 8):
            is_fed(device, 300_000)
            begun = time.monotonic()
            device.move(number)
            before = device.statistics.bytes_from_peers
            until("a parent", lambda: device.statistics.bytes_from_peers > before)
            times.append(round(time.monotonic() - begun, 1))
        print(f"seconds from another address to bytes from a peer: {times}; faults: {device.ask('player.faults')}")
