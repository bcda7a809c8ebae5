"""Installs the chart with Helm on a real Kubernetes API server, and checks the objects that arrive there.

`cargo xtask test --only chart` installs what this needs and runs it. ESPALIER_BIN_DIR names the directory with Espalier's
programs. No pod runs: the orchestrator gets the configuration that the pod would have, with its mounted files.
"""

import json
import os
import re
import shutil
import subprocess
import unittest
from contextlib import ExitStack
from pathlib import Path
from tempfile import TemporaryDirectory

from kubernetes import HelmError, Kubernetes, start, until

CHART = str(Path(__file__).parent.parent / "espalier")
PROGRAMS = Path(os.environ["ESPALIER_BIN_DIR"])
THREE = {"nodes": 3, "clusterSecret": "espalier-cluster"}
URIS = [f"https://node-{number}.example.org:7300" for number in (1, 2, 3)]


class Chart(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.kubernetes = cls.enterClassContext(Kubernetes())
        cls.kubernetes.run()

    def setUp(self) -> None:
        directory = TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)
        self.addCleanup(self.kubernetes.helm, "uninstall", "espalier", "--ignore-not-found")

    def install(self, *options: str, chart: str = CHART, **values) -> None:
        self.kubernetes.helm("upgrade", "espalier", chart, "--install", "--create-namespace", *options, **values)

    def pod(self, name: str) -> dict:
        return self.kubernetes.of("StatefulSet")[name.rpartition("-")[0]]["spec"]["template"]["spec"]

    def services(self) -> dict[str, dict]:
        """Returns the Services, without the one that only gives the pods names."""
        services = {name: it["spec"] for name, it in self.kubernetes.of("Service").items()}
        self.assertEqual(services.pop("espalier-nodes")["clusterIP"], "None")
        return services

    def check_configuration(self, pod: str, secrets: dict[str, dict[str, bytes]] = {}) -> str:
        """Has the orchestrator read a pod's configuration with the files that are mounted there, and returns it."""
        root = self.directory / pod
        volumes = {volume["name"]: volume for volume in self.pod(pod)["volumes"]}
        [container] = self.pod(pod)["containers"]
        for mount in container["volumeMounts"]:
            target = root / mount["mountPath"].lstrip("/")
            target.mkdir(parents=True)
            inside = mount.get("subPathExpr", "").replace("$(POD_NAME)", pod)
            for path, content in content_of(volumes.get(mount["name"], {}), self.kubernetes, secrets).items():
                if Path(path).parent == Path(inside):
                    (target / Path(path).name).write_bytes(content)
        file = Path(container["args"][1].replace("$(POD_NAME)", pod))
        text = (root / file.relative_to("/")).read_text()
        # Because of the unknown key, the program lists all mistakes and ends before it starts a node.
        tried = self.directory / "tried.toml"
        tried.write_text("planted = true\n" + text.replace('"/', f'"{root}/'))
        orchestrator = [PROGRAMS / "espalier-orchestrator", "--config", tried, "--log-format", "json"]
        ended = subprocess.run(orchestrator, capture_output=True, text=True, timeout=60)
        self.assertEqual(ended.returncode, 64, ended.stderr)
        mistakes = "\n".join(json.loads(ended.stderr.splitlines()[-1])["why"]).splitlines()
        self.assertEqual([mistake.split(":")[0] for mistake in mistakes], ["planted"], mistakes)
        return text

    def cluster_secret(self, pods: list[str], host=str) -> dict[str, bytes]:
        """Makes the Secret for three nodes as docs/guides/install.md does."""
        secrets = self.directory / "secrets"
        nodes = [host(f"--node={number}={pod}.espalier-nodes.media.svc") for number, pod in enumerate(pods, 1)]
        for command in (["init"], ["certs", *nodes, host("--gateways=*.espalier-gateways-nodes.media.svc")]):
            espalier = [PROGRAMS / "espalier", "cluster", *command, "--dir", secrets]
            subprocess.run(espalier, check=True, capture_output=True, timeout=60)
        return {file.name: file.read_bytes() for file in secrets.iterdir()}

    def test_lint(self) -> None:
        self.kubernetes.helm("lint", "--strict", CHART)

    def test_one_node(self) -> None:
        self.install(
            settings={"cut_segments": True},
            stunUris=["stun:stun.example.org:3478"],
            extraConfig='# Ours\n[web]\norigins = ["https://www.example.org"]\n',
        )
        self.assertEqual(self.kubernetes.of("StatefulSet")["espalier"]["spec"]["replicas"], 1)
        self.assertEqual(self.services().keys(), {"espalier"})
        self.assertEqual(self.services()["espalier"]["type"], "ClusterIP")
        self.assertEqual(self.kubernetes.of("PodDisruptionBudget"), {})
        configuration = self.check_configuration("espalier-0")
        self.assertIn("\ncut_segments = true\n", configuration)

    def test_three_nodes(self) -> None:
        self.install(**THREE)
        self.assertEqual(self.kubernetes.of("StatefulSet")["espalier"]["spec"]["replicas"], 3)
        self.assertEqual(self.services().keys(), {"espalier"})
        self.assertEqual(self.kubernetes.of("PodDisruptionBudget").keys(), {"espalier"})
        pods = ["espalier-0", "espalier-1", "espalier-2"]
        secret = self.cluster_secret(pods)
        for pod in pods:
            configuration = self.check_configuration(pod, {"espalier-cluster": secret})
            self.assertIn(f'\npublic_uri = "http://{pod}.espalier-nodes.media.svc:7300"\n', configuration)

    def test_three_nodes_with_tls_behind_a_load_balancer(self) -> None:
        self.install(**THREE, tlsSecret="public", publicUris=URIS, service={"type": "LoadBalancer"})
        services = self.services()
        self.assertEqual(services.keys(), {"espalier", "espalier-0", "espalier-1", "espalier-2"})
        for service in services.values():
            self.assertEqual(service["type"], "LoadBalancer")
            self.assertEqual(service["externalTrafficPolicy"], "Local")
        pods = ["espalier-0", "espalier-1", "espalier-2"]
        cluster = self.cluster_secret(pods)
        public = {"tls.crt": cluster["node-1.pem"], "tls.key": cluster["node-1.key"]}
        for pod, uri in zip(pods, URIS):
            self.assertEqual(services[pod]["selector"]["statefulset.kubernetes.io/pod-name"], pod)
            configuration = self.check_configuration(pod, {"espalier-cluster": cluster, "public": public})
            self.assertIn(f'\npublic_uri = "{uri}"\n', configuration)

    def test_gateways_follow_the_number_of_sessions(self) -> None:
        gateways = {"max": 12, "sessions": 20000, "publicUri": "https://live.example.org"}
        self.install(**THREE, gateways=gateways)
        scaler = self.kubernetes.of("HorizontalPodAutoscaler")["espalier-gateways"]["spec"]
        self.assertEqual((scaler["minReplicas"], scaler["maxReplicas"]), (1, 12))
        self.assertEqual(scaler["metrics"][0]["pods"]["target"]["averageValue"], "20k")
        sets = self.kubernetes.of("StatefulSet")
        self.assertNotIn("f:replicas", sets[scaler["scaleTargetRef"]["name"]]["metadata"]["managedFields"][0]["fieldsV1"]["f:spec"])
        labels = sets["espalier-gateways"]["spec"]["template"]["metadata"]["labels"].items()
        selected = {name for name, it in self.services().items() if it["selector"].items() <= labels}
        self.assertEqual(selected, {"espalier-gateways", "espalier-gateways-nodes"})
        secret = self.cluster_secret(["espalier-0", "espalier-1", "espalier-2"])
        configuration = self.check_configuration("espalier-gateways-11", {"espalier-cluster": secret})
        self.assertTrue(configuration.startswith('role = "gateway"\n'))
        self.assertIn('advertise = "espalier-gateways-11.espalier-gateways-nodes.media.svc:7301"', configuration)
        self.assertIn('public_uri = "https://live.example.org"', configuration)

    def test_an_ingress_finds_each_node(self) -> None:
        self.install(**THREE, publicUris=URIS)
        services = self.services()
        self.assertEqual(services.keys(), {"espalier", "espalier-0", "espalier-1", "espalier-2"})
        for service in services.values():
            self.assertEqual(service["type"], "ClusterIP")
            self.assertNotIn("externalTrafficPolicy", service)

    def test_an_upgrade_keeps_the_number_of_nodes(self) -> None:
        self.install()
        with self.assertRaisesRegex(HelmError, "has nodes=1, which an upgrade cannot change to 3: .* restore a backup"):
            self.install(**THREE)
        stateful_set = self.kubernetes.of("StatefulSet")["espalier"]
        self.assertEqual(stateful_set["spec"]["replicas"], 1)
        # Somebody has stopped the node with `kubectl scale`.
        self.kubernetes.call("apis/apps/v1/namespaces/media/statefulsets/espalier/scale", {"spec": {"replicas": 0}})
        self.install("--force-conflicts", limits={"max_channels": 7})
        self.assertEqual(self.kubernetes.of("StatefulSet")["espalier"]["spec"]["replicas"], 1)
        self.assertIn("\nmax_channels = 7\n", self.check_configuration("espalier-0"))

    def test_the_values_of_an_older_chart_can_be_reused(self) -> None:
        older = shutil.copytree(CHART, self.directory / "older")
        shutil.copy(Path(__file__).with_name("values-0.2.0.yaml"), older / "values.yaml")
        self.install(chart=str(older), **THREE)
        self.install("--reuse-values")
        self.assertEqual(self.kubernetes.of("StatefulSet")["espalier"]["spec"]["replicas"], 3)

    def test_all_pods_get_secrets_volumes_and_an_account(self) -> None:
        secret, variable, mount = {"secretRef": {"name": "bucket"}}, {"name": "A", "value": "b"}, {"name": "geo", "mountPath": "/geo"}
        volume = {"name": "geo", "emptyDir": {}}
        self.install(
            **THREE, gateways={"max": 1}, envFrom=[secret], extraEnv=[variable], extraVolumes=[volume], extraVolumeMounts=[mount],
            serviceAccount={"create": True, "annotations": {"role": "r"}}, podAnnotations={"a": "1"}, podLabels={"b": "2"},
        )
        self.assertEqual(self.kubernetes.of("ServiceAccount")["espalier"]["metadata"]["annotations"]["role"], "r")
        for name in ("espalier", "espalier-gateways"):
            about, pod = self.kubernetes.of("StatefulSet")[name]["spec"]["template"].values()
            [container] = pod["containers"]
            self.assertEqual((about["annotations"]["a"], about["labels"]["b"], pod["serviceAccountName"]), ("1", "2", "espalier"))
            self.assertEqual((container["envFrom"], container["env"][-1]), ([secret], variable))
            self.assertTrue(mount in container["volumeMounts"] and volume in pod["volumes"])
        self.assertIn("kind: PodMonitor", self.kubernetes.helm("template", CHART, podMonitor={"enabled": True}))

    def run_pod(self, pod: str, secret: dict[str, bytes]) -> subprocess.Popen:
        """Starts a pod's program with an empty volume, at a loopback address in the place of its name."""
        root = self.directory / pod
        shutil.rmtree(root, ignore_errors=True)
        text = on_loopback(self.check_configuration(pod, {"espalier-cluster": secret})).replace('"/', f'"{root}/')
        host = re.search(r'advertise = "(.*):', text)[1]
        text = text.replace("0.0.0.0", host).replace("[cluster]", f'[cluster]\nlisten = "{host}:7301"')
        (root / "node.toml").write_text(f'listen = "{host}:7300"\n{text}')
        return start(self.enterContext(ExitStack()), [PROGRAMS / "espalier-orchestrator", "--config=node.toml"], root / "log")

    def test_the_pods_form_a_cluster_and_one_returns_without_its_volume(self) -> None:
        self.install(**THREE, gateways={"max": 1})
        pods = ["espalier-0", "espalier-1", "espalier-2"]
        secret = self.cluster_secret([*pods, "espalier-2"], on_loopback)
        running = [self.run_pod(pod, secret) for pod in [*pods, "espalier-gateways-0"]]
        variables = {"ESPALIER_ENDPOINT": "http://127.0.35.10:7300", "ESPALIER_TOKEN": secret["admin.token"].decode().strip()}

        def cluster(*words: str) -> bytes:
            return subprocess.run([PROGRAMS / "espalier", "cluster", *words], env=variables, check=True, capture_output=True).stdout

        def active() -> list[int]:
            return [it["node"] for it in json.loads(cluster("status", "--format=json"))["nodes"] if it["state"] == "active"]

        until("all are in service", lambda: len(active()) == 4)
        running[2].kill()
        until("node 3 is removed", lambda: [cluster("remove", "3", "--wait")])
        nodes = "apis/apps/v1/namespaces/media/statefulsets/espalier"
        self.kubernetes.call(nodes, {"spec": {"updateStrategy": {"type": "OnDelete", "rollingUpdate": None}}})
        self.install("--reuse-values", nodeIds=[1, 2, 4])
        self.assertEqual(self.kubernetes.of("StatefulSet")["espalier"]["spec"]["updateStrategy"], {"type": "OnDelete"})
        self.run_pod("espalier-2", secret)
        until("it is added", lambda: [cluster("add", "127.0.35.12:7301", "--wait")])
        self.assertEqual(active()[:3], [1, 2, 4])
        self.kubernetes.call(nodes, {"spec": {"updateStrategy": {"type": "RollingUpdate"}}})
        self.install("--reuse-values")
        self.assertEqual(self.kubernetes.of("StatefulSet")["espalier"]["spec"]["updateStrategy"]["type"], "RollingUpdate")

    def test_wrong_values_are_refused(self) -> None:
        for name, values in {
            "nodes": {"nodes": 2},
            "clusterSecret": {"nodes": 3},
            "gateways": {"gateways": {"max": 2}},
            "publicUris": {**THREE, "publicUris": URIS[:2]},
            # Without a section of its own, this key would belong to the section before it.
            "extraConfig": {"extraConfig": "cut_segments = true"},
            # The probes and the Services need the ports that the chart sets.
            "settings": {"settings": {"admin_listen": "127.0.0.1:9"}},
        }.items():
            with self.subTest(name), self.assertRaisesRegex(HelmError, f"'/{name}"):
                self.install(**values)
        self.assertEqual(self.kubernetes.of("StatefulSet"), {})


def on_loopback(text: str) -> str:
    text = re.sub(r"[\w*-]+\.espalier-gateways-nodes\.media\.svc", "127.0.35.20", text)
    return re.sub(r"espalier-(\d)\.espalier-nodes\.media\.svc", r"127.0.35.1\1", text)


def content_of(volume: dict, kubernetes: Kubernetes, secrets: dict[str, dict[str, bytes]]) -> dict[str, bytes]:
    """Returns the files of a volume, by their paths."""
    if "configMap" in volume:
        data = kubernetes.of("ConfigMap")[volume["configMap"]["name"]]["data"]
        return {name: text.encode() for name, text in data.items()}
    if "secret" in volume:
        data = secrets[volume["secret"]["secretName"]]
        items = volume["secret"].get("items") or [{"key": name, "path": name} for name in data]
        return {item["path"]: data[item["key"]] for item in items}
    return {}


if __name__ == "__main__":
    unittest.main()
