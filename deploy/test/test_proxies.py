"""Runs a viewer and a silent stream through each proxy, for longer than its default timeouts."""

import http.client
import re
import ssl
import time

from support import DEPLOY, PROGRAMS, Case, free_port, get, until

# The defaults end streams after 15 or 60 seconds.
SECONDS = 75
FILES = {"nginx": "nginx.conf", "traefik": "traefik.yml", "envoy": "envoy.yaml"}
# The lines without which a proxy has its default limits.
LIMITS = re.compile(r"^ *(client_max_body_size 0;|timeout: 0s)\n|^ *transport:\n(      .*\n)+", re.MULTILINE)


class Proxies(Case):
    def setUp(self) -> None:
        super().setUp()
        self.port, self.admin = free_port(), free_port()
        listen = ["--listen", f"127.0.0.1:{self.port}", "--admin-listen", f"127.0.0.1:{self.admin}"]
        self.start("node", PROGRAMS / "espalier-orchestrator", "--dev", *listen)
        self.token = until("the node", lambda: re.search(r"ESPALIER_TOKEN=(.+)\n", self.log("node")))[1]
        self.environment.update(ESPALIER_TOKEN=self.token, ESPALIER_ENDPOINT=f"http://127.0.0.1:{self.port}")
        self.espalier("channel", "create", "news", "--origin", self.origin)
        self.certificate = self.dir / "fullchain.pem"
        self.run_program(
            *"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost -addext subjectAltName=IP:127.0.0.1".split(),
            *["-addext", "basicConstraints=critical,CA:FALSE", "-keyout", self.dir / "privkey.pem", "-out", self.certificate],
        )

    def start_proxy(self, proxy: str, with_default_limits: bool) -> int:
        """Starts a proxy with the project's configuration, and returns its port."""
        port, path = free_port(), self.dir / FILES[proxy]
        text = (DEPLOY / "proxies" / FILES[proxy]).read_text()
        if with_default_limits:
            text, removed = LIMITS.subn("", text)
            self.assertEqual(removed, 1, proxy)
        here = {
            "listen 443": f"listen 127.0.0.1:{port}",
            '":443"': f'"127.0.0.1:{port}"',
            "0.0.0.0, port_value: 443": f"127.0.0.1, port_value: {port}",
            "7300": str(self.port),
            "/etc/espalier/tls": str(self.dir),
            "/etc/traefik": str(self.dir),
        }
        text = re.sub("|".join(map(re.escape, here)), lambda found: here[found[0]], text)
        if proxy == "nginx":
            kinds = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
            paths = "".join(f"{kind}_temp_path {self.dir}/{kind};" for kind in kinds)
            text = f"daemon off; pid {self.dir}/pid; events {{}} http {{ access_log off; {paths}\n{text} }}"
        if proxy == "traefik":
            text += "global: { checkNewVersion: false, sendAnonymousUsage: false }\n"
        path.write_text(text)
        options = {
            "nginx": ["-e", "stderr", "-c", path],
            "traefik": [f"--configFile={path}"],
            "envoy": ["--disable-hot-restart", "-c", path],
        }
        self.start(proxy, proxy, *options[proxy])
        until(proxy, lambda: self.serves_pages(port))
        return port

    def connect(self, port: int) -> http.client.HTTPSConnection:
        context = ssl.create_default_context(cafile=self.certificate)
        connection = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)
        self.addCleanup(connection.close)
        return connection

    def serves_pages(self, port: int) -> bool:
        try:
            connection = self.connect(port)
            connection.request("GET", "/watch/news")
            return connection.getresponse().status == 200
        except OSError:
            return False

    def watch(self, port: int) -> http.client.HTTPResponse:
        """Opens a stream without changes, with gRPC-Web as browsers do."""
        headers = {"authorization": f"Bearer {self.token}", "content-type": "application/grpc-web+proto"}
        connection = self.connect(port)
        connection.request("POST", "/espalier.v1.ChannelService/WatchChannels", bytes(5), headers)
        return connection.getresponse()

    def start_viewers(self, with_default_limits: bool) -> dict[str, int]:
        ports = {proxy: self.start_proxy(proxy, with_default_limits) for proxy in FILES}
        for proxy, port in ports.items():
            self.start_peer(f"peer-{proxy}", f"https://127.0.0.1:{port}", "--ca", self.certificate)
        until("the sessions", lambda: self.metric("sessions") == len(FILES))
        return ports

    def metric(self, name: str) -> int:
        found = re.search(rf"^espalier_orchestrator_{name} (\d+)", get(f"http://127.0.0.1:{self.admin}/metrics"), re.MULTILINE)
        return int(found[1]) if found else 0

    def test_the_configurations_keep_streams_open_and_pass_large_requests(self) -> None:
        ports = self.start_viewers(with_default_limits=False)
        streams = {proxy: self.watch(port) for proxy, port in ports.items()}
        time.sleep(SECONDS)
        self.assertEqual(self.metric("sessions_opened_total"), len(FILES))
        for proxy, stream in streams.items():
            # The first message, three that were sent meanwhile, and one that comes now.
            for _ in range(5):
                head = stream.read(5)
                self.assertEqual(stream.read(int.from_bytes(head[1:], "big"))[2:], b"channels/news", proxy)
        labels = " ".join(f"key-{key}={'x' * 255}" for key in range(20))
        for proxy, port in ports.items():
            channels = self.dir / "channels.txt"
            channels.write_text("".join(f"{proxy}-{it} {self.origin} {labels}\n" for it in range(250)))
            self.espalier("channel", "import", channels, "--endpoint", f"https://127.0.0.1:{port}", "--ca", self.certificate)

    def test_with_default_limits_sessions_are_renewed_without_a_loss(self) -> None:
        self.start_viewers(with_default_limits=True)
        time.sleep(SECONDS)
        self.assertGreater(self.metric("sessions_opened_total"), len(FILES), "no proxy has ended a session")
        until("the sessions", lambda: self.metric("sessions") == len(FILES))
        for proxy in FILES:
            self.assertNotIn("session lost", self.log(f"peer-{proxy}"))
