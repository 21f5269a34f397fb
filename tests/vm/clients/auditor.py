"""An auditor who trusts only the founders' keys: auditor.py KEYS PORT NOTES

Reads and verifies the whole ledger, and checks that it extends what the file NOTES has from the last visit.
"""

import copy
import json
import struct
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from http.client import HTTPConnection
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

sys.path.insert(0, str(Path(__file__).parents[3] / "docs/examples"))

import verify_certificate
from test_verify_certificate import leaves
from verify_proof import MALFORMED, Invalid, group_of, verify

KEYS, NOTES = tomllib.loads(Path(sys.argv[1]).read_text()), Path(sys.argv[3])


def ask(path, status=200, body=None, headers=None):
    for _ in range(10):
        connection = HTTPConnection("127.0.0.1", int(sys.argv[2]), timeout=30)
        connection.request("GET" if body is None else "POST", "/v1/ledger" + path, body, headers or {})
        response = connection.getresponse()
        text = response.read()
        if response.status != 503:
            break
        time.sleep(0.2)
    assert response.status == status, (path, response.status, text)
    return json.loads(text) if status == 200 else text


def append_signed(entry):
    """Returns the query that finds it."""
    key = Ed25519PrivateKey.generate()
    client = key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw).hex()
    statement = b"cot-led\1" + group_of(KEYS, None, 0).digest + struct.pack("<BQQ", 2, 0, 7)
    signature = key.sign(statement + sha256(entry).digest()).hex()
    headers = {"Coterie-Client": client, "Coterie-Sequence": "7", "Coterie-Signature": signature}
    assert (receipt := ask("", 200, entry, headers)) == ask("", 200, entry, headers)
    headers["Coterie-Signature"] = key.sign(statement + sha256(b"other").digest()).hex()
    assert b"position %d" % receipt["seq"] in ask("", 409, b"other", headers)
    ask(f"?client={client}&sequence=8", 404)
    return f"?client={client}&sequence=7"


def append_expiring(entry, members):
    """Signs with a new key, and verifies both kinds of proofs."""
    key, expiry = Ed25519PrivateKey.generate(), ask("")["next_expiry"]
    client = key.public_key().public_bytes(Encoding.Raw, PublicFormat.Raw).hex()

    def headers(expiry):
        statement = b"cot-led\1" + group_of(KEYS, None, 0).digest + struct.pack("<BQQ", 6, 0, expiry)
        signature = key.sign(statement + sha256(entry).digest()).hex()
        return {"Coterie-Client": client, "Coterie-Expiry": str(expiry), "Coterie-Signature": signature}

    receipt = ask("", 200, entry, headers(expiry))
    assert ask("", 200, entry, headers(expiry)) == receipt
    assert b"has expired" in ask("", 409, entry, headers(0))
    assert b"too far ahead" in ask("", 400, entry, headers(2**64 - 1))
    assert b"either" in ask("", 400, entry, headers(expiry) | {"Coterie-Sequence": "1"})
    assert verify_certificate.verify(ask(f"/{receipt['seq']}"), KEYS, members)["author"] == f"client {client}"
    refuses_any_change(ask(f"?from={receipt['seq']}&limit=1"), lambda it: verify(it, KEYS, members))


def refuses_any_change(document, check):
    check(document)
    for *path, last in leaves(document):
        part = changed = copy.deepcopy(document)
        for key in path:
            part = part[key]
        old = part[last]
        part[last] = "10"[old.startswith("1")] + old[1:] if isinstance(old, str) else (old or 0) + 1
        try:
            check(changed)
        except (Invalid, *MALFORMED):
            continue
        raise AssertionError(f"a change of {path} {last} goes unnoticed")


def main():
    append_signed(b"an auditor was here")
    members, position = ask("/members"), 1
    append_expiring(b"and will not come back", members)
    while (page := ask(f"?from={position}&limit=1000"))["entries"]:
        assert verify(page, KEYS, members)[0]["seq"] == position
        for at in {position, *(it["seq"] for it in page["entries"] if "client" in it)}:
            verify_certificate.verify(ask(f"/{at}"), KEYS, members)
        position = page["next"]
    assert position == ask("")["entries"] + 1
    with ThreadPoolExecutor() as pool:
        poll = pool.submit(ask, f"?from={position}&wait=20")
        time.sleep(3.5)  # Longer than other requests may take.
        proof = ask(append_signed(bytes(range(256)) * 128))
        assert poll.result()["entries"] == verify(proof, KEYS, members)
    verify_certificate.verify(ask(f"/{position}"), KEYS, members)
    size = len(json.dumps(proof, separators=(",", ":")))
    print(f"{position} entries; the proof of 32 KiB has {size} bytes")
    assert size <= 50_000 and abs(proof["entries"][0]["time_ms"] / 1000 - time.time()) < 10
    refuses_any_change(proof, lambda it: verify(it, KEYS, members))
    refuses_any_change(members, lambda it: verify(proof, KEYS, it))
    if NOTES.exists():
        earlier = json.loads(NOTES.read_text())
        link = ask(f"/consistency?from={earlier['certificate']['size']}")
        refuses_any_change(link, lambda it: verify(it, KEYS, members, earlier))
        refuses_any_change(earlier, lambda it: verify(link, KEYS, members, it))
    NOTES.write_text(json.dumps({"certificate": {it: proof["certificate"][it] for it in ("size", "root")}}))
    for wrong in ("from=x", "limit=0", "limit=1001", f"limit={9**30}", "wait=3601", "client=0", "from=1&x=1"):
        ask("?" + wrong, 400)
    ask("/consistency?from=2&to=1", 400)
    ask(f"/consistency?from=1&to={position + 1}", 404)


if __name__ == "__main__":
    main()
