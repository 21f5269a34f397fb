"""The Redis server under test with its sentinels: a cluster of Coterie, or else Redis itself."""

import os
import subprocess
from typing import Any

import redis

import stores
from stores import HOST, TIMEOUT_S, port_of, until

SERVICE = "coterie"


def connect(address: str, **options: Any) -> redis.Redis:
    """A client that never repeats a command, so that no failure goes unnoticed."""
    options = {"decode_responses": True, "socket_timeout": TIMEOUT_S, "retry": None} | options
    return redis.Redis(HOST, port_of(address), **options)


def serves(address: str) -> bool:
    try:
        return connect(address).dbsize() >= 0
    except redis.RedisError:
        return False


class Server:
    """Nodes are indexes of `endpoints`."""

    endpoints: list[str]
    sentinels: list[str]

    def kill(self, node: int) -> None:
        raise NotImplementedError

    def start(self, node: int) -> None:
        raise NotImplementedError

    def wait_until_serves(self, within_s: float = TIMEOUT_S) -> None:
        until("all nodes serve", lambda: all(map(serves, self.endpoints)), within_s)

    def primary(self) -> int:
        """The node that the first sentinel names."""
        _, port = connect(self.sentinels[0]).execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", SERVICE)
        return self.endpoints.index(f"{HOST}:{port}")


class Cluster(stores.Coterie, Server):
    def __init__(self) -> None:
        self.endpoints = self.sentinels = os.environ["REDIS_ENDPOINTS"].split(",")

    wait_until_serves = Server.wait_until_serves

    def lose_power(self, within_s: float = TIMEOUT_S) -> None:
        for node in range(len(self.endpoints)):
            self.kill(node)
        self.run("up")
        self.wait_until_serves(within_s)


class Redis(Server):
    """One process stands for all nodes. It writes each command to a file first, so a kill loses nothing."""

    def __init__(self) -> None:
        self.folder = stores.temporary_folder()
        self.endpoints, self.sentinels = [stores.free_address()] * 3, [stores.free_address()]
        self.start(0)
        settings = self.folder / "sentinel.conf"
        settings.write_text(f"sentinel monitor {SERVICE} {HOST} {port_of(self.endpoints[0])} 1\n")
        self.launch(self.sentinels[0], settings, "--sentinel")
        self.wait_until_serves()

    def launch(self, address: str, *options: Any) -> subprocess.Popen:
        words = ["redis-server", *options, "--bind", HOST, "--port", port_of(address)]
        # Debian's redis-tools has the server under this name.
        return stores.start("redis", words, executable="redis-check-rdb", cwd=self.folder)

    def kill(self, node: int) -> None:
        stores.kill(self.process)

    def start(self, node: int) -> None:
        self.process = self.launch(self.endpoints[0], "--save", "", "--appendonly", "yes")


def under_test() -> Server:
    return Cluster() if "REDIS_ENDPOINTS" in os.environ else Redis()
