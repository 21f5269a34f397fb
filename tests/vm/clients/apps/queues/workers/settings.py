"""What the test tells its workers through the environment, and how they report a job."""

import os

# One node, unless the workers are to ask the sentinels.
ADDRESS = os.environ["ADDRESS"]
SENTINELS = [(it.split(":")[0], int(it.split(":")[1])) for it in os.environ["SENTINELS"].split()]


def report(number: int) -> int:
    """The file does not depend on the store under test."""
    with open(os.environ["DONE"], "a") as done:
        done.write(f"{number} {os.getpid()}\n")
    return 2 * number
