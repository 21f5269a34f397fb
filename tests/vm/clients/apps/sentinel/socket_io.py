"""socket.io, with a server at each of two nodes, gives the same results as with Redis."""

import json
import os
import subprocess
from pathlib import Path

from stores import Json, redis_endpoints, same


def results(endpoints: list[str]) -> Json:
    words = ["node", str(Path(__file__).with_name("rooms.cjs")), *endpoints[:2]]
    return json.loads(subprocess.check_output(words, timeout=120))


under_test = redis_endpoints()
os.environ.pop("REDIS_ENDPOINTS", None)
expected = results(redis_endpoints())
same(expected["first"]["acknowledged"], ["ann", "bob", "cyd"])
same(results(under_test), expected)
same(results(under_test[1:]), expected)
print(json.dumps(expected))
