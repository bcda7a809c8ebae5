"""An app in a process and a network namespace of its own."""

import contextlib
import multiprocessing
import subprocess
import sys
from multiprocessing.connection import Connection

from stage import Consent, Player, Stage, Viewer, ip

from espalier import Event, Statistics


class Device:
    """Has the address 198.18.0.2 at first."""

    def __init__(self, stage: Stage, *rules: str) -> None:
        self.pipe, theirs = multiprocessing.Pipe()
        command = ["unshare", "--net", sys.executable, __file__, str(theirs.fileno())]
        self.process = stage.enterContext(subprocess.Popen(command, pass_fds=[theirs.fileno()]))
        stage.addCleanup(self.process.kill)
        theirs.close()
        self.pipe.recv()
        ip(f"link add d{self.process.pid} up master hub type veth peer name eth0 netns {self.process.pid}", "neigh flush dev hub")
        ip("link del hub", "link set eth0 up", "addr add 198.18.0.2/24 dev eth0", *rules, inside=self.process)
        self.pipe.send(dict(source=stage.source(), endpoints=stage.endpoint, channel="news", token=stage.token))

    def ask(self, expression: str) -> object:
        self.pipe.send(expression)
        return self.pipe.recv()

    @property
    def statistics(self) -> Statistics:
        return self.ask("viewer.statistics")

    def events(self, timeout: float) -> list[Event]:
        return self.ask(f"list(viewer.events({timeout}))")

    def move(self, number: int) -> None:
        ip("addr flush dev eth0", f"addr add 198.18.0.{number}/24 dev eth0", inside=self.process)
        self.ask("viewer.network_changed()")


if __name__ == "__main__":
    pipe = Connection(int(sys.argv[1]))
    pipe.send("ready")
    viewer = Viewer(consent=Consent.RECEIVE, **pipe.recv())
    player = Player(viewer.url)
    with contextlib.suppress(EOFError):
        while True:
            pipe.send(eval(pipe.recv()))
