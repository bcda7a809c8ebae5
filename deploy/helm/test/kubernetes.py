"""Runs etcd and kube-apiserver on 127.0.0.1, and Helm against them. There is no kubelet, so no pod runs."""

import json
import secrets
import socket
import ssl
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack, suppress
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import HTTPSHandler, ProxyHandler, Request, build_opener

GROUPS = {
    "StatefulSet": "apis/apps/v1",
    "HorizontalPodAutoscaler": "apis/autoscaling/v2",
    "PodDisruptionBudget": "apis/policy/v1",
}


class HelmError(Exception):
    """What Helm prints when it fails."""


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def until(what: str, test: Callable[[], object]) -> None:
    for _ in range(600):
        with suppress(OSError, subprocess.CalledProcessError):
            if test():
                return
        time.sleep(0.2)
    raise TimeoutError(what)


def start(stack: ExitStack, command: list, log: Path) -> subprocess.Popen:
    """Starts a program that ends with the stack."""
    with log.open("a") as file:
        process = stack.enter_context(subprocess.Popen(command, stdout=file, stderr=file, cwd=log.parent))
    stack.callback(process.kill)
    return process


class Kubernetes(ExitStack):
    """The server, and the release `espalier` in its namespace `media`."""

    def run(self) -> None:
        home = self.home = Path(self.enter_context(TemporaryDirectory()))
        clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
        etcd = f"etcd --listen-client-urls {clients} --advertise-client-urls {clients} --listen-peer-urls {peers}"
        start(self, etcd.split(), home / "etcd.log")
        self.token, port = secrets.token_hex(), free_port()
        self.address, self.authority = f"https://127.0.0.1:{port}", home / "apiserver.crt"
        (home / "tokens").write_text(f"{self.token},test,1,system:masters\n")
        subprocess.run(["openssl", "genrsa", "-out", home / "key"], check=True, capture_output=True)
        server = f"""kube-apiserver --etcd-servers {clients} --cert-dir . --token-auth-file tokens --secure-port {port}
            --bind-address 127.0.0.1 --advertise-address 127.0.0.1 --endpoint-reconciler-type none
            --service-account-issuer test --service-account-key-file key --service-account-signing-key-file key"""
        start(self, server.split(), home / "server.log")
        until("the server is ready", lambda: self.call("readyz") and self.call("api/v1/namespaces/default/services/kubernetes"))

    def call(self, path: str, patch: dict | None = None) -> bytes:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/merge-patch+json"}
        request = Request(f"{self.address}/{path}", patch and json.dumps(patch).encode(), headers, method=patch and "PATCH")
        opener = build_opener(ProxyHandler({}), HTTPSHandler(context=ssl.create_default_context(cafile=self.authority)))
        with opener.open(request) as answer:
            return answer.read()

    def of(self, kind: str) -> dict[str, dict]:
        """Returns all objects of a kind, by their names."""
        found = self.call(f"{GROUPS.get(kind, 'api/v1')}/namespaces/media/{kind.lower()}s")
        return {thing["metadata"]["name"]: thing for thing in json.loads(found)["items"]}

    def helm(self, *words: str, **values) -> str:
        where = [f"--kubeconfig={self.home}/none", f"--kube-apiserver={self.address}", f"--kube-token={self.token}"]
        command = ["helm", *words, *where, f"--kube-ca-file={self.authority}", "--namespace=media", *["--values=-"] * bool(values)]
        (self.home / "none").touch(0o600)
        done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True, timeout=120)
        if done.returncode:
            raise HelmError(done.stdout + done.stderr)
        return done.stdout
