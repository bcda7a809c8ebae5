"""Lets Prometheus read a cluster of three nodes, and runs the alert rules and the dashboard's queries."""

import json
import re
import subprocess
import urllib.parse

from support import DEPLOY, PROGRAMS, Case, free_port, get, until

ALERTS = DEPLOY / "monitoring/alerts.yml"
# These names are older than the conventional ones beside them.
OLD_NAMES = ["espalier_orchestrator_certificate_days"]


class Monitoring(Case):
    def start_cluster(self) -> list[subprocess.Popen]:
        self.espalier("cluster", "init", "--dir", self.dir)
        self.espalier("cluster", "certs", "--dir", self.dir, "--days", 10, *[f"--node={it}=127.0.0.1" for it in (1, 2, 3)])
        public, between, admin = ([f"127.0.0.1:{free_port()}" for _ in range(3)] for _ in range(3))
        nodes = []
        for at in range(3):
            name = f"node-{at + 1}"
            (self.dir / f"{name}.toml").write_text(f"""
                data_dir = "{name}"
                listen = "{public[at]}"
                admin_listen = "{admin[at]}"
                [cluster]
                key_file = "cluster.key"
                listen = "{between[at]}"
                advertise = "{between[at]}"
                public_uri = "http://{public[at]}"
                bootstrap = {json.dumps(between)}
                tls = {{ authority = "ca.pem", certificate = "{name}.pem", key = "{name}.key" }}
            """)
            nodes.append(self.start(name, PROGRAMS / "espalier-orchestrator", "--config", self.dir / f"{name}.toml"))
        until("the nodes", lambda: all(get(f"http://{it}/ready") for it in admin))
        self.admin, self.endpoint = admin, f"http://{public[0]}"
        self.environment.update(ESPALIER_ENDPOINT=self.endpoint, ESPALIER_TOKEN=(self.dir / "admin.token").read_text().strip())
        return nodes

    def start_prometheus(self) -> None:
        text = (DEPLOY / "prometheus.yml").read_text().split("  # espalier-peer")[0]
        text = text.replace('["127.0.0.1:7302"]', json.dumps(self.admin)).replace("monitoring/alerts.yml", str(ALERTS))
        (self.dir / "prometheus.yml").write_text("global: { evaluation_interval: 1s }\n" + text.replace("5s", "1s"))
        self.address = f"127.0.0.1:{free_port()}"
        options = [f"--config.file={self.dir}/prometheus.yml", f"--storage.tsdb.path={self.dir}/series"]
        self.start("prometheus", "prometheus", f"--web.listen-address={self.address}", *options)

    def query(self, expression: str) -> list[dict]:
        answer = get(f"http://{self.address}/api/v1/query?{urllib.parse.urlencode({'query': expression})}")
        return json.loads(answer)["data"]["result"] if answer else []

    def alerts(self) -> set[str]:
        """Returns the alerts whose conditions hold, also those that do not fire yet."""
        return {it["metric"]["alertname"].removeprefix("Espalier") for it in self.query("ALERTS")}

    def test_the_dashboard_has_data_and_faults_raise_their_alerts(self) -> None:
        nodes = self.start_cluster()
        self.start_prometheus()
        nowhere = f"http://127.0.0.1:{free_port()}"
        self.espalier("webhook", "create", "backend", "--url", nowhere, "--types", "channel.down")
        self.espalier("channel", "create", "news", "--origin", self.origin)
        self.espalier("channel", "create", "dead", "--origin", nowhere)
        self.start_peer("peer", self.endpoint)

        for panel in json.loads((DEPLOY / "monitoring/dashboard.json").read_text())["panels"]:
            for target in panel["targets"]:
                until(panel["title"], lambda: self.query(target["expr"].replace("$__rate_interval", "1m")))
        for name in set(re.findall(r"\b(?:espalier_orchestrator|process)_\w+", ALERTS.read_text())):
            until(name, lambda: self.query(name))
        for node in self.admin:
            metrics = get(f"http://{node}/metrics")
            checked = subprocess.run(["promtool", "check", "metrics"], input=metrics, capture_output=True, text=True)
            self.assertEqual([line.split()[0] for line in checked.stderr.splitlines()], OLD_NAMES, checked.stderr)

        until("the first alerts", lambda: self.alerts() >= {"CertificateExpires", "OriginIsDead", "WebhookFails"})
        self.assertFalse(self.alerts() & {"NodeDown", "NoMajority", "NodeUnreachable", "ClockIsWrong"})
        nodes[1].kill()
        nodes[2].kill()
        until("the alerts", lambda: self.alerts() >= {"NodeDown", "NoMajority", "NodeNotReady", "NodeUnreachable"})
