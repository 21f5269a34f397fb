"""Starts the workers and the producer of a job queue, which are in the folder `workers`."""

import atexit
import os
import shutil
import signal
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import stores
from rig import Server, connect

FOLDER = Path(__file__).with_name("workers")
LACKING = 77
PYTHON = f"{sys.executable} -B"
# The options only keep the number of processes independent of the host.
WORKERS = {
    "celery": [f"{PYTHON} -m celery --app with_celery worker --concurrency 2"],
    "huey": [f"{PYTHON} -m huey.bin.huey_consumer with_huey.huey --workers 2"],
    "dramatiq": [f"{PYTHON} -m dramatiq with_dramatiq --processes 2"],
    "sidekiq": ["sidekiq --require ./with_sidekiq.rb"],
    "blmove": [f"{PYTHON} with_blmove.py working:{it}" for it in range(3)],
}


def require(program: str) -> None:
    if not shutil.which(program):
        sys.exit(LACKING)


def kill_group(process: subprocess.Popen) -> None:
    """Workers have children."""
    if process.returncode is None:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


class Queue:
    """An application with its workers, on an empty store."""

    def __init__(self, name: str, server: Server, *, has_sentinels: bool) -> None:
        connect(server.endpoints[0]).flushall()
        self.name, self.done = name, stores.temporary_folder() / "done"
        self.done.touch()
        self.sentinels = " ".join(server.sentinels if has_sentinels else [])
        produce = f"{PYTHON} produce.py with_{name}"
        if name == "sidekiq":
            require("sidekiq")
            produce = "ruby with_sidekiq.rb"
        # Jobs cross from one node to another.
        self.workers = [self.start(line, server.endpoints[1]) for line in WORKERS[name]]
        self.producer = self.start(
            produce, server.endpoints[2], stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )

    def start(self, line: str, address: str, **pipes: int) -> subprocess.Popen:
        variables = os.environ | {"ADDRESS": address, "SENTINELS": self.sentinels, "DONE": str(self.done)}
        options = {"cwd": FOLDER, "env": variables, "start_new_session": True, "text": True, "bufsize": 1}
        process = stores.start(self.name, line.split(), **options, **pipes)
        atexit.register(kill_group, process)
        return process

    def ask(self, request: int | str) -> str:
        """Returns the producer's answer."""
        assert self.producer.stdin and self.producer.stdout
        print(request, file=self.producer.stdin)
        answer = self.producer.stdout.readline()
        assert answer, f"the producer has ended: see {self.name}.log"
        return answer.strip()

    def reports(self) -> list[list[int]]:
        """The number of each job that was run, with the process that ran it."""
        return [list(map(int, line.split())) for line in self.done.read_text().splitlines()]

    def jobs_done(self) -> list[int]:
        return sorted(number for number, _ in self.reports())

    def processes(self) -> set[int]:
        """The workers and their children."""
        groups = ",".join(str(worker.pid) for worker in self.workers)
        return set(map(int, subprocess.check_output(["pgrep", "--pgroup", groups]).split()))

    def stop(self) -> None:
        assert all(it.poll() is None for it in self.workers), f"a worker has ended: see {self.name}.log"
        for process in (*self.workers, self.producer):
            kill_group(process)
