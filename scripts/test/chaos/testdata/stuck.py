"""A web server that stops accepting connections on SIGUSR1, closes its port on SIGUSR2, and recovers on SIGHUP."""
import select
import signal
import socket

SIGNALS = {signal.SIGUSR1, signal.SIGUSR2, signal.SIGHUP, signal.SIGTERM}
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"


def serve_until_signal(listener: socket.socket) -> None:
    while not signal.sigpending():
        if select.select([listener], [], [], 0.1)[0]:
            with listener.accept()[0] as connection:
                connection.settimeout(1)
                try:
                    connection.recv(4096)
                    connection.sendall(RESPONSE)
                except OSError:
                    pass


def main() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, SIGNALS)
    received = signal.SIGHUP
    while received != signal.SIGTERM:
        with socket.create_server(("", 8000)) as listener:
            serve_until_signal(listener)
            received = signal.sigwait(SIGNALS)
            if received == signal.SIGUSR1:
                listener.listen(0)  # the next connection fills the accept queue
                received = signal.sigwait(SIGNALS)
        if received == signal.SIGUSR2:
            received = signal.sigwait(SIGNALS)


main()
