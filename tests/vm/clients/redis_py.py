"""redis-py with its default settings. See ./run."""

import sys
import time

import redis

client = redis.Redis(host="localhost", port=int(sys.argv[1]), decode_responses=True)
assert client.set("name", "é", ex=100) and client.mget("name", "none") == ["é", None]
assert list(client.scan_iter("n*")) == ["name"]
assert client.info()["db0"]["keys"] == 1
assert client.client_info()["lib-ver"] == redis.__version__
assert client.command()["mset"]["step_count"] == 2
assert client.delex("name", ifeq="other") == 0

# A pipeline is a transaction unless the program says otherwise.
with client.pipeline() as pipeline:
    for _ in range(2000):
        pipeline.incr("many")
    assert pipeline.execute()[-1] == 2000
    pipeline.watch("name")
    client.set("name", "changed")
    pipeline.multi()
    try:
        pipeline.delete("name").execute()
        sys.exit("the transaction has ignored a change")
    except redis.WatchError:
        pass

client.config_set("notify-keyspace-events", "Ex")
with client.pubsub() as subscriber:
    subscriber.subscribe("__keyevent@0__:expired")
    assert subscriber.get_message(timeout=10)["type"] == "subscribe"
    client.pexpire("name", 1)
    assert subscriber.get_message(timeout=10)["data"] == "name"

while True:
    try:
        print(client.incr("count"))
    except redis.RedisError as error:
        print(repr(error))
    time.sleep(0.002)
