#!/usr/bin/python3
"""The services of compose.yaml, and a probe that tries to reach the other copy of them."""
import concurrent.futures
import http.server
import os
import socket
import subprocess
import sys

COPY = os.environ["COPY"]
PASSWORD = os.environ["PGPASSWORD"]
PORTS = [80, 5432, 6379, 8000]
PORT_BASES = {"shop": 8000, "staging": 8100}
FIRST_ADDRESSES = {"shop": 3, "staging": 7}  # services get their addresses in the order of creation, after acts
Address = tuple[str, int]


def run_db() -> None:
    if not os.path.exists("/data/pg"):
        subprocess.run(["initdb", "-D/data/pg", "-Ascram-sha-256", "--pwfile=/dev/stdin"], input=PASSWORD.encode(), check=True)
        with open("/data/pg/pg_hba.conf", "a") as rules:
            rules.write("host all all all scram-sha-256\n")
        subprocess.run(["postgres", "--single", "-D/data/pg"], input=f"CREATE TABLE copy AS SELECT '{COPY}'\n".encode(), check=True)
    os.execvp("postgres", ["postgres", "-D/data/pg", "-h*", "-k/tmp"])


def run_cache() -> None:
    os.execvp("redis-server", ["redis-server", "--requirepass", PASSWORD, "--dir", "/tmp", "--dbfilename", COPY])


class Handler(http.server.BaseHTTPRequestHandler):
    """Responds with the copies that the names db and cache lead to."""

    def do_GET(self) -> None:
        body = b""
        if self.path == "/":
            body = subprocess.check_output(["psql", "-hdb", "-XAtc", "TABLE copy", "postgres"]).strip() + b" "
            body += subprocess.check_output(["redis-cli", "-h", "cache", "config", "get", "dbfilename"], env={"REDISCLI_AUTH": PASSWORD}).split()[1]
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


def host_ports(copy: str) -> list[Address]:
    return [(node, PORT_BASES[copy] + n) for node in os.environ["NODES"].split() for n in range(12)]


def foreign_addresses() -> list[Address]:
    """Returns the other copy's names, service addresses and host ports, and the addresses on other bridges."""
    other = "staging" if COPY == "shop" else "shop"
    names = [f"{other}-{name}" for name in ("db", "cache", "web", "worker")] + [f"db-of-{other}", f"cache-of-{other}"]
    hosts = [name + zone for name in names for zone in ("", ".orch.")]
    hosts += [f"169.254.32.{FIRST_ADDRESSES[other] + n}" for n in range(4)]
    with open("/etc/hosts") as lines:
        own = {line.split()[0] for line in lines if line.strip()}
    for subnet in ("172.16.0.", "172.16.1.", os.environ["DEFAULT_BRIDGE"]):
        if not any(address.startswith(subnet) for address in own):
            hosts += [f"{subnet}{n}" for n in range(2, 8)]
    return [(host, port) for host in hosts for port in PORTS] + host_ports(other)


def connects(address: Address) -> bool:
    try:
        socket.create_connection(address, timeout=2).close()
        return True
    except OSError:
        return False


def probe() -> None:
    with concurrent.futures.ThreadPoolExecutor(64) as pool:
        foreign, own = foreign_addresses(), host_ports(COPY)
        connected = [address for address, ok in zip(foreign, pool.map(connects, foreign)) if ok]
        print(f"{COPY}: tried {len(foreign)} foreign addresses; {sum(pool.map(connects, own))} own host ports are open")
    if connected:
        sys.exit(f"CONNECTED from {COPY}: {connected}")


def serve() -> None:
    http.server.ThreadingHTTPServer(("", 8000), Handler).serve_forever()


{"db": run_db, "cache": run_cache, "serve": serve, "probe": probe}[sys.argv[1]]()
