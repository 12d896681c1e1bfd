"""The receiver tells the nodes apart by the owner of a connection."""

import os
import socket

from running.sockets import has_connection


def test_only_the_sender_has_its_open_connection() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        _, port = server.getsockname()
        with socket.create_connection(("127.0.0.1", port)) as sender:
            _, sender_port = sender.getsockname()

            assert has_connection(os.getpid(), sender_port, port)
            assert not has_connection(os.getppid(), sender_port, port)

        assert not has_connection(os.getpid(), sender_port, port)
