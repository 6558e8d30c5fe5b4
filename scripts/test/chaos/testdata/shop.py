"""Counts its visitors in Redis, with redis-py's default pool, which has no timeouts."""
import functools
from wsgiref.types import StartResponse, WSGIEnvironment

import redis  # type: ignore[import]

THREADS = 4
PAGE = b"x" * 4096  # needs full packets
cache = redis.Redis(host="cache")


@functools.cache
def fill_pool() -> None:
    """Opens a connection for each thread, as a busy hour would."""
    pool = cache.connection_pool
    for connection in [pool.get_connection("PING") for _ in range(THREADS)]:
        pool.release(connection)


def application(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    fill_pool()
    cache.echo(PAGE)
    body = b"%d\n" % cache.incr("visitors")
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]
