"""redis-py with TLS, as the user of one prefix: by password, and by certificate."""

import os
from urllib.parse import urlsplit

import redis

url, authority = os.environ["REDIS_URL"], os.environ["COTERIE_CA"]
by_password = redis.from_url(url, ssl_ca_certs=authority)
by_certificate = redis.Redis(
    port=urlsplit(url).port,
    ssl=True,
    ssl_ca_certs=authority,
    ssl_certfile=os.environ["COTERIE_CERT"],
    ssl_keyfile=os.environ["COTERIE_CERT_KEY"],
)
for client in by_password, by_certificate:
    assert client.acl_whoami() in ("shop", b"shop")
    assert client.pipeline().set("shop:a", "x" * 100_000).strlen("shop:a").execute() == [True, 100_000]
    assert list(client.scan_iter()) == [b"shop:a"]
    try:
        client.get("other")
        raise AssertionError("it has read another key")
    except redis.exceptions.NoPermissionError:
        pass
