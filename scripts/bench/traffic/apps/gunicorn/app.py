"""The benchmark's application for gunicorn. servers.go describes what it does."""

import time
from os import getenv
from os.path import exists
from wsgiref.types import StartResponse, WSGIEnvironment

time.sleep(float(getenv("LOADING_SECONDS", "0")))

LARGE_BODY = bytes(60_000_000)


def serve_page(seconds: float) -> str:
    if exists("/dev/shm/failing"):
        return "500 Internal Server Error"
    if exists("/dev/shm/hanging"):
        time.sleep(3600)

    time.sleep(seconds * 10 if exists("/dev/shm/slow") else seconds)
    return "200 OK"


def app(environ: WSGIEnvironment, start_response: StartResponse) -> list[bytes]:
    environ["wsgi.input"].read()

    if environ["PATH_INFO"] == "/large":
        start_response("200 OK", [("Content-Length", str(len(LARGE_BODY)))])
        return [LARGE_BODY]

    status = "200 OK" if environ["PATH_INFO"] in ("/health", "/static/style.css") else "404 Not Found"
    if environ["PATH_INFO"] == "/page":
        status = serve_page(int(environ["QUERY_STRING"]) / 1000)

    start_response(status, [("Content-Length", "4")])
    return [b"done"]
