"""Plays a channel with GStreamer. Further arguments are properties of playbin, such as video-sink=fakevideosink.

    python3 play.py https://cdn.example/news/master.m3u8 https://tv.example news TOKEN
"""

import contextlib
import sys

import gi
from espalier import Consent, PlayerState, Viewer

gi.require_version("Gst", "1.0")
from gi.repository import Gst  # noqa: E402

if len(sys.argv) < 5:
    sys.exit(__doc__)
source, endpoint, channel, token, *properties = sys.argv[1:]
Gst.init(None)

# A real app asks its viewer for consent first.
with Viewer(source, endpoints=endpoint, channel=channel, token=token, consent=Consent.SHARE, player="GStreamer") as viewer:
    player = Gst.parse_launchv(["playbin", f"uri={viewer.url}", *properties])
    player.set_state(Gst.State.PLAYING)
    end = None
    with contextlib.suppress(KeyboardInterrupt):
        while not (end := player.get_bus().timed_pop_filtered(Gst.SECOND // 10, Gst.MessageType.EOS | Gst.MessageType.ERROR)):
            viewer.set_player_state(PlayerState.PLAYING if player.current_state == Gst.State.PLAYING else PlayerState.WAITING)
            for event in viewer.events(timeout=0):
                print(event.text, flush=True)
    player.set_state(Gst.State.NULL)
    print(viewer.statistics)

if end and end.type == Gst.MessageType.ERROR:
    sys.exit(f"GStreamer: {end.parse_error()[0].message}")
