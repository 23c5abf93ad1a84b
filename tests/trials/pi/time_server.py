"""An SNTP server (RFC 4330) that can be silent, and can skip hours while the board is off."""

import socket
import struct
import time

from web_servers import in_background

PORT = 123
SECONDS_FROM_1900_TO_1970 = 2_208_988_800
# Version 4 and mode "server", stratum, poll interval, precision, root delay, root dispersion, and source.
HEADER = struct.pack("!BBbbII4s", 0x24, 1, 6, -20, 0, 1, b"LOCL")


class TimeServer:
    def __init__(self, address: str) -> None:
        self.is_answering = True
        self.skipped_seconds = 0
        self.socket = socket.socket(type=socket.SOCK_DGRAM)
        self.socket.bind((address, PORT))
        in_background(self.serve)

    def serve(self) -> None:
        while True:
            request, client = self.socket.recvfrom(48)
            if self.is_answering:
                self.socket.sendto(self.reply(request), client)

    def reply(self, request: bytes) -> bytes:
        seconds = time.time() + self.skipped_seconds + SECONDS_FROM_1900_TO_1970
        now = struct.pack("!Q", int(seconds * 2**32) % 2**64)
        asked_at = request[40:48]
        return HEADER + now + asked_at + now + now
