"""Joins two TUN devices like a long line that loses packets. Not every kernel has netem.

    far_line.py HOME_DEVICE HUB_DEVICE DELAY_MS LOSS [--wifi]

Each packet waits for DELAY_MS. Of those from the home, the share LOSS is dropped.
With --wifi, a round trip takes 3 ms more in the median, and 20 ms at the 90th percentile. The order is kept.
"""

import collections
import fcntl
import functools
import os
import random
import select
import struct
import sys
import time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x1, 0x1000


def device(name):
    file = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(file, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return file


def packets(file):
    while True:
        try:
            yield os.read(file, 65_536)
        except BlockingIOError:
            return


@functools.lru_cache(maxsize=1)
def wifi_delay(_tenth_of_a_second):
    return min(0.25, 0.003 * random.lognormvariate(0, 1.48)) / 2 if "--wifi" in sys.argv else 0


def main():
    home, hub = device(sys.argv[1]), device(sys.argv[2])
    delay, loss = float(sys.argv[3]) / 1000, float(sys.argv[4])
    print("LINE=open", flush=True)
    waiting = collections.deque()
    while True:
        timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        for file in select.select([home, hub], [], [], timeout)[0]:
            now = time.monotonic()
            due, to = now + delay + wifi_delay(int(now * 10)), hub if file == home else home
            waiting.extend((due, to, it) for it in packets(file) if to == home or random.random() >= loss)
        while waiting and waiting[0][0] <= time.monotonic():
            _, to, packet = waiting.popleft()
            try:
                os.write(to, packet)
            except OSError:
                pass  # The device is not up yet.


main()
