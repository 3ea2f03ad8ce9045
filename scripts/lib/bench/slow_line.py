"""A slow line in front of a port on this machine, which the program behind it does not know of."""

import socket
import socketserver
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

PACKET_BYTES = 1448


@contextmanager
def slow_line(port: int, bytes_per_second: int) -> Iterator[int]:
    """Yields a port that leads to `port`. The responses of all its connections share the rate."""
    line = threading.Lock()

    def copy(source: socket.socket, target: socket.socket, is_limited: bool) -> None:
        # Readers close the connections that they no longer need.
        with suppress(OSError):
            while packet := source.recv(PACKET_BYTES):
                if is_limited:
                    with line:
                        time.sleep(len(packet) / bytes_per_second)
                target.sendall(packet)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    class Forwarder(socketserver.BaseRequestHandler):
        def handle(self) -> None:
            with suppress(ConnectionRefusedError), socket.create_connection(("127.0.0.1", port)) as node:
                threading.Thread(target=copy, args=(self.request, node, False), daemon=True).start()
                copy(node, self.request, True)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Forwarder) as server:
        server.daemon_threads = True
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield server.server_address[1]
        finally:
            server.shutdown()
