"""Usage: produce.py MODULE

Reads the number of a job or the word "features" from each line, and answers "ok" or the error of the store.
"""

import importlib
import sys

from kombu.exceptions import OperationalError
from redis import RedisError

application = importlib.import_module(sys.argv[1])
for line in sys.stdin:
    try:
        if line.strip() == "features":
            application.check_features()
        else:
            application.enqueue(int(line))
        print("ok", flush=True)
    except (RedisError, OperationalError) as error:
        print(repr(error), flush=True)
