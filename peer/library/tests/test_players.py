"""Real players. ESPALIER_PACKAGES has the library's packages, and JAVA_HOME Kotlin's compiler."""

import os
import re
import shutil
import subprocess
import sys
import time
import urllib.request
from pathlib import Path

from stage import HOST, MPV, PROGRAMS, ROOT, Consent, Stage, get, is_fed, until


class Players(Stage):
    def examples(self) -> dict[str, tuple[list, list]]:
        """Builds the examples from the packages. Returns each one's command, and its options for a machine without a screen."""
        packages, java, here = Path(os.environ["ESPALIER_PACKAGES"]), Path(os.environ["JAVA_HOME"]) / "bin", self.dir
        shutil.copytree(ROOT / "examples/apps", here, dirs_exist_ok=True)
        for archive in packages.glob("*.tar.gz"):
            shutil.unpack_archive(archive, here)
        [lib], [jar] = here.glob("libespalier-*/lib"), here.glob("maven-*/**/*.jar")
        del self.environment["ESPALIER_LIBRARY"]
        self.environment.update(PKG_CONFIG_PATH=str(lib / "pkgconfig"), PYTHONPATH=str(here / "site"))
        flags = self.run_program("pkg-config", "--cflags", "--libs", "espalier", "mpv").split()
        self.run_program("cc", "-Wall", "-Wextra", "-Werror", here / "play.c", "-o", here / "play", *flags, f"-Wl,-rpath,{lib}")
        self.run_program(sys.executable, "-m", "pip", "install", "--no-index", "--target", here / "site", *packages.glob("*.whl"))
        self.run_program(java / "../libexec/kotlin/bin/kotlinc", "-Werror", here / "Play.kt", "-cp", jar, "-include-runtime", "-d", here / "play.jar")
        return {
            "c": ([here / "play"], ["vo=null", "ao=null"]),
            "python": (["/usr/bin/python3", here / "play.py"], ["video-sink=fakevideosink", "audio-sink=fakeaudiosink"]),
            "kotlin": ([java / "java", "-cp", f"{here}/play.jar:{jar}:/usr/share/java/jna.jar", "PlayKt"], MPV[1:]),
        }

    def copies(self) -> float:
        """Waits for a tree of four. Returns how many copies the origin sends of ten segments, with the signer's."""
        audience = lambda: self.json("channel", "get", "news")["audience"]  # noqa: E731
        try:
            until("a tree of four", lambda: (now := audience())["peers"] == 4 and now["offload"] > 0.7)
        except AssertionError as error:
            logs = [f"{it.name}: {it.read_text()[-400:]}" for it in self.dir.glob("*.log")]
            self.fail("\n".join([f"{error}: {audience()}", self.espalier("channel", "tree", "news"), *logs]))
        written, sent = lambda: sorted(self.dir.glob("files/*.ts"), key=os.path.getmtime), []  # noqa: E731
        for count in (first := len(written()) + 1, first + 10):
            until("a segment", lambda: len(written()) >= count and written()[-1].stat().st_mtime < time.time() - 1.2)
            sent.append(self.cdn.sent)
        self.assertEqual(audience()["peers"], 4)
        return (sent[1] - sent[0]) / sum(it.stat().st_size for it in written()[first : first + 10])

    def test_three_languages_and_a_browser_save_as_much_as_native_peers(self) -> None:
        examples, source = self.examples(), self.broadcast()
        play = [PROGRAMS / "espalier-peer", "play", "--channel", "news", "--token", self.token, "--listen", "127.0.0.1:0"]
        peers = [self.start(f"peer-{it}", *play) for it in range(4)]
        native = self.copies()
        for peer in peers:
            peer.terminate()
        for name, (command, options) in examples.items():
            # Each gets a process group, so that its player ends with it.
            self.addCleanup(os.killpg, self.start(name, "setsid", *command, source, self.endpoint, "news", self.token, *options).pid, 15)
            self.assertRegex(until(name, lambda: re.search("(?s).*(tree|Joined|Exception|Error).*", self.log(name)))[0], "in the tree|Joined")
        page = f"http://127.0.0.1:7300/watch/news#token={self.token}"
        self.start("browser", "node", ROOT / "testing/browser/watch.mjs", page)
        apps = self.copies()
        print(f"copies from the origin: {apps:.2f} for three apps and a browser, {native:.2f} for four native peers")
        self.assertLess(apps, native + 0.2)

    def share(self, source: str) -> None:
        viewers = [self.viewer(source, consent=it) for it in (Consent.SHARE, Consent.RECEIVE)]
        players = [self.start(f"mpv-{number}", *MPV, it.url) for number, it in enumerate(viewers)]
        is_fed(viewers[1], 12_000_000)
        self.assertEqual([it.poll() for it in players], [None, None])
        self.assertRegex(self.log("mpv-1"), "VO: .*320x180")

    def test_mpv_shares_an_mpd(self) -> None:
        self.share(self.broadcast("live.mpd", "-seg_duration 2 -window_size 6"))

    def test_mpv_shares_ranges_of_one_file(self) -> None:
        # With a sliding window, ffmpeg would keep the sequence number at 0, which stops mpv at the CDN too.
        self.share(self.broadcast(options="-hls_time 2 -hls_list_size 0 -hls_flags single_file"))

    def test_mpv_shares_encrypted_segments(self) -> None:
        (self.dir / "key-info").write_text(f"key\n{self.dir}/key\n")
        (self.dir / "key").write_bytes(os.urandom(16))
        source = self.broadcast(options=f"-hls_time 2 -hls_key_info_file {self.dir}/key-info")
        shutil.copy(self.dir / "key", self.dir / "files")
        self.share(source)

    def test_segments_and_hinted_parts_of_a_low_latency_stream_are_shared(self) -> None:
        fragments = "-f mp4 -frag_duration 500000 -flush_packets 1 -movflags frag_keyframe+empty_moov+default_base_moof -"
        encoder = self.enterContext(subprocess.Popen([*self.encoder(), *fragments.split()], stdout=subprocess.PIPE))
        self.addCleanup(encoder.kill)
        serve = [PROGRAMS / "espalier", "origin", "--listen", f"{HOST}:8080"]
        self.addCleanup(self.enterContext(subprocess.Popen(serve, stdin=encoder.stdout, stdout=subprocess.DEVNULL)).kill)
        source = f"http://{HOST}:8080/master.m3u8"
        name = until("the origin", lambda: get(source)).split()[-1]
        until("three segments", lambda: get(f"http://{HOST}:8080/{name}").count("#EXTINF") > 3)
        self.create(source)
        self.share(source)
        viewer = self.viewer(source, consent=Consent.RECEIVE)
        playlist, counts = get(viewer.url).split()[-1], []
        for _ in range(50):
            with urllib.request.urlopen(re.search('HINT:.*URI="(.*?)"', get(playlist))[1]) as part:
                self.assertIn(b"moof", part.read()[:200])
            counts.append(viewer.statistics)
        self.assertLess(counts[-1].bytes_from_cdn - counts[25].bytes_from_cdn, (counts[-1].bytes_from_peers - counts[25].bytes_from_peers) / 4)
