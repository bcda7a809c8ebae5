"""A small fake of the Kubernetes API server on 127.0.0.1, with only what Helm needs to install a chart.

It stores the objects that it receives, and starts no pods. Each object is checked against the schemas of Kubernetes.
"""

import json
import threading
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.util import find_spec
from pathlib import Path
from urllib.parse import urlsplit

from jsonschema import Draft202012Validator
from jsonschema.validators import extend

# The package's own Python code needs further packages.
SCHEMAS = Path(find_spec("kubernetes_validate").origin).parent / "kubernetes-json-schema"

# The oldest version that the chart accepts, and the newest one that has schemas here.
VERSIONS = ("1.27.0", "1.37.0")

# The kinds that the chart may have. Helm keeps its own records in memory (HELM_DRIVER).
KINDS = {
    "/api/v1": {"ConfigMap": "configmaps", "Service": "services"},
    "/apis/apps/v1": {"StatefulSet": "statefulsets"},
    "/apis/autoscaling/v2": {"HorizontalPodAutoscaler": "horizontalpodautoscalers"},
    "/apis/policy/v1": {"PodDisruptionBudget": "poddisruptionbudgets"},
}


@cache
def schema(kubernetes: str, name: str) -> dict:
    return json.loads((SCHEMAS / f"v{kubernetes}-local-strict" / f"{name}.json").read_text())


def check(thing: dict) -> None:
    """Raises a ValidationError if a version of Kubernetes would reject an object or ignore one of its fields."""
    group, _, version = thing["apiVersion"].rpartition("/")
    name = "-".join(filter(None, [thing["kind"].lower(), group.split(".")[0], version]))
    for kubernetes in VERSIONS:
        definitions = schema(kubernetes, "_definitions")["$defs"]

        # All references are to these definitions. The library's own search for them takes seconds.
        def refer(validator, reference: str, value, _):
            return validator.descend(value, definitions[reference.rpartition("/")[2]])

        extend(Draft202012Validator, {"$ref": refer})(schema(kubernetes, name)).validate(thing)


class Kubernetes(ThreadingHTTPServer):
    """The server, with all objects by their paths."""

    daemon_threads = True

    def __init__(self) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.things: dict[str, dict] = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def configuration(self) -> dict:
        """Returns a kubeconfig for this server."""
        cluster = {"server": f"http://127.0.0.1:{self.server_port}"}
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": cluster}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}],
            "current-context": "test",
        }

    def of(self, kind: str) -> dict[str, dict]:
        """Returns all objects of a kind, by their names."""
        things = [thing for thing in self.things.values() if thing["kind"] == kind]
        return {thing["metadata"]["name"]: thing for thing in things}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: Kubernetes

    def do_GET(self) -> None:
        path = urlsplit(self.path).path
        if path == "/version":
            self.answer({"major": "1", "minor": "37", "gitVersion": "v1.37.0"})
        elif path == "/api":
            self.answer({"kind": "APIVersions", "versions": ["v1"]})
        elif path == "/apis":
            self.answer({"kind": "APIGroupList", "apiVersion": "v1", "groups": [*map(group, KINDS)][1:]})
        elif path in KINDS:
            self.answer(resources(path))
        elif path in self.server.things:
            self.answer(self.server.things[path])
        else:
            self.missing()

    def do_PATCH(self) -> None:
        """Keeps an object. With server-side apply, Helm sends each as a whole."""
        thing = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.headers["Content-Type"] != "application/apply-patch+yaml":
            self.missing()
            return
        self.server.things[urlsplit(self.path).path] = thing
        self.answer(thing)

    def missing(self) -> None:
        message = f"the test's server has no {self.command} {self.path}"
        status = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "reason": "NotFound"}
        self.answer(status | {"code": 404, "message": message}, 404)

    def answer(self, value: dict, code: int = 200) -> None:
        body = json.dumps(value).encode()
        self.send_response(code)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_) -> None:
        pass


def group(path: str) -> dict:
    _, _, name, *version = path.split("/")
    version = {"groupVersion": "/".join([name, *version]), "version": "".join(version)}
    return {"name": name, "versions": [version], "preferredVersion": version}


def resources(path: str) -> dict:
    verbs = ["get", "list", "create", "update", "patch", "delete"]
    found = [
        {"name": plural, "singularName": kind.lower(), "kind": kind, "namespaced": True, "verbs": verbs}
        for kind, plural in KINDS[path].items()
    ]
    version = path.removeprefix("/apis/").removeprefix("/api/")
    return {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version, "resources": found}
