"""Stands in for many instruments at little cost: `python answering.py COUNT` prints their ports,
and answers each line with a new number until its standard input closes.
"""

import itertools
import selectors
import socket
import sys


def main() -> None:
    listeners = [socket.create_server(("127.0.0.1", 0)) for _ in range(int(sys.argv[1]))]
    print(*(listener.getsockname()[1] for listener in listeners), flush=True)

    selector = selectors.DefaultSelector()
    selector.register(sys.stdin, selectors.EVENT_READ)
    for listener in listeners:
        selector.register(listener, selectors.EVENT_READ, "listener")

    numbers = itertools.count()
    while True:
        for key, _ in selector.select():
            if not isinstance(key.fileobj, socket.socket):
                return
            if key.data == "listener":
                selector.register(key.fileobj.accept()[0], selectors.EVENT_READ)
            elif not answer(key.fileobj, next(numbers)):
                selector.unregister(key.fileobj)
                key.fileobj.close()


def answer(connection: socket.socket, number: int) -> bool:
    """Returns whether the connection is still open."""
    try:
        lines = connection.recv(4096)
        connection.sendall(b"%d\n" % number * lines.count(b"?\n"))
    except ConnectionError:
        return False
    return bool(lines)


if __name__ == "__main__":
    main()
