"""The line between a site and the internet, which line.c emulates."""

import ctypes
import mmap
import os

from support import SCRATCH, wait_for


class Line(ctypes.Structure):
    """Settings and counters in memory that is shared with the emulator, so changes apply at once."""

    _fields_ = (
        ("up_mbits", ctypes.c_double),
        ("down_mbits", ctypes.c_double),
        # In each direction. A packet between two sites passes both their lines.
        ("delay_ms", ctypes.c_double),
        # The modem drops packets that would wait for longer.
        ("queue_ms", ctypes.c_double),
        ("is_cut", ctypes.c_double),
        ("sent_bytes", ctypes.c_double),
        ("received_bytes", ctypes.c_double),
        # Number of times that the machine has not run the emulator for 100 ms.
        ("stalls", ctypes.c_double),
        # Iterations of the emulator's loop.
        ("rounds", ctypes.c_double),
        # Unless it is 0, packets travel by this time instead of `time.monotonic()`.
        ("clock", ctypes.c_double),
    )

    def count_stalls(self):
        """Returns `stalls`, including a stall that has not ended yet."""
        rounds = self.rounds
        wait_for(lambda: self.rounds > rounds, pause=0.05)
        return self.stalls


def connect(machine, backbone, device):
    """Returns a new line between the device `wan` of a machine and a device of the backbone."""
    state = os.memfd_create("line")
    os.ftruncate(state, ctypes.sizeof(Line))
    line = Line.from_buffer(mmap.mmap(state, 0))
    line.up_mbits = 100
    line.down_mbits = 100
    line.delay_ms = 2
    line.queue_ms = 100

    descriptors = [state, machine.open_tun("wan"), backbone.open_tun(device)]
    backbone.start(device, [SCRATCH / "line", *descriptors], pass_fds=descriptors)
    for descriptor in descriptors:
        os.close(descriptor)
    return line
