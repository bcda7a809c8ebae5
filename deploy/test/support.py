"""Processes, ports and a stream for the tests. ESPALIER_BIN_DIR is the directory with the programs."""

import http.server
import os
import socket
import subprocess
import tempfile
import threading
import time
import unittest
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

DEPLOY = Path(__file__).resolve().parent.parent
PROGRAMS = Path(os.environ["ESPALIER_BIN_DIR"])
T = TypeVar("T")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def get(url: str) -> str:
    """Returns the body of an answer, and nothing for an error."""
    try:
        with urllib.request.urlopen(url, timeout=10) as answer:
            return answer.read().decode()
    except OSError:
        return ""


def until(what: str, check: Callable[[], T], seconds: float = 120) -> T:
    end = time.monotonic() + seconds
    while not (value := check()):
        if time.monotonic() > end:
            raise AssertionError(f"timed out waiting for {what}")
        time.sleep(0.25)
    return value


class LiveStream(http.server.BaseHTTPRequestHandler):
    """A playlist that gets a new segment every two seconds."""

    def do_GET(self) -> None:
        first = int(time.time() / 2)
        segments = "".join(f"#EXTINF:2,\n{first + it}.ts\n" for it in range(4))
        playlist = f"#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:{first}\n{segments}"
        body = playlist.encode() if self.path.endswith(".m3u8") else b"G" * 188 * 100
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_arguments: object) -> None:
        pass


class Case(unittest.TestCase):
    """A test with a directory, an origin, and processes that end with it."""

    def setUp(self) -> None:
        self.dir = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.environment = dict(os.environ)
        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), LiveStream))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        self.origin = f"http://127.0.0.1:{server.server_port}/live.m3u8"

    def start(self, name: str, *command: object) -> subprocess.Popen:
        """Starts a process that writes to the file NAME.log."""
        log = self.enterContext(open(self.dir / f"{name}.log", "w"))
        process = subprocess.Popen(list(map(str, command)), stdout=log, stderr=log, env=self.environment)
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def log(self, name: str) -> str:
        return (self.dir / f"{name}.log").read_text()

    def run_program(self, *command: object) -> str:
        done = subprocess.run(list(map(str, command)), capture_output=True, text=True, env=self.environment)
        self.assertEqual(done.returncode, 0, f"{command}: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def espalier(self, *words: object) -> str:
        return self.run_program(PROGRAMS / "espalier", *words)

    def start_peer(self, name: str, endpoint: str, *options: object) -> None:
        """Starts a viewer of the channel news."""
        token = self.espalier("token", "issue", "--channel", "news", "--ttl", "1h")
        where = ["--orchestrator", endpoint, "--listen", "127.0.0.1:0", "--bind", "127.0.0.1"]
        self.start(name, PROGRAMS / "espalier-peer", "play", "--channel", "news", "--token", token, *where, *options)
