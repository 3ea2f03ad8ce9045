"""One gRPC call on its own loopback connection. It needs no package, and leaves the CPU to the measured server."""

import socket
import struct

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA = 0
HEADERS = 1
RST_STREAM = 3
SETTINGS = 4
PING = 6
WINDOW_UPDATE = 8
END_STREAM = 1
ACK = 1
END_HEADERS = 4
INITIAL_WINDOW_SIZE = 4
DEFAULT_WINDOW = 65_535
MAX_FRAME = 16_384
CONNECTION = 0
STREAM = 1
FRAME_HEAD = struct.Struct(">3sBBI")


def frame(kind: int, flags: int, stream: int, payload: bytes | memoryview = b"") -> bytes:
    return FRAME_HEAD.pack(len(payload).to_bytes(3, "big"), kind, flags, stream) + payload


def succeeds(port: int, path: str, message: bytes) -> bool:
    """Returns true if the server responds with a message, and false for any error status."""
    headers = {":method": "POST", ":scheme": "http", ":path": path, "content-type": "application/grpc"}
    # HPACK literals. One byte holds a length below 127.
    block = "".join(f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in headers.items()).encode()
    unsent = memoryview(struct.pack(">BI", 0, len(message)) + message)
    windows = [DEFAULT_WINDOW, DEFAULT_WINDOW]
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection, connection.makefile("rb") as reader:
        connection.sendall(PREFACE + frame(SETTINGS, 0, CONNECTION) + frame(HEADERS, END_HEADERS, STREAM, block))
        while True:
            while (size := min(len(unsent), MAX_FRAME, *windows)) > 0:
                connection.sendall(frame(DATA, END_STREAM if size == len(unsent) else 0, STREAM, unsent[:size]))
                unsent = unsent[size:]
                windows = [window - size for window in windows]
            head = reader.read(FRAME_HEAD.size)
            if len(head) < FRAME_HEAD.size:
                raise ConnectionError("the server closed the connection")
            length, kind, flags, stream = FRAME_HEAD.unpack(head)
            payload = reader.read(int.from_bytes(length, "big"))
            if kind == DATA:
                return True
            if kind == RST_STREAM or (kind == HEADERS and flags & END_STREAM):
                return False
            if kind == WINDOW_UPDATE:
                windows[stream] += int.from_bytes(payload, "big")
            elif kind == PING:
                connection.sendall(frame(PING, ACK, CONNECTION, payload))
            elif kind == SETTINGS and not flags & ACK:
                settings = dict(struct.iter_unpack(">HI", payload))
                windows[STREAM] += settings.get(INITIAL_WINDOW_SIZE, DEFAULT_WINDOW) - DEFAULT_WINDOW
                connection.sendall(frame(SETTINGS, ACK, CONNECTION))
