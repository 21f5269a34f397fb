#!/usr/bin/env python3
"""Verifies a compact proof of the ledger with nothing but the public keys of its founders.

Needs Python 3.11, the package "cryptography", and verify_certificate.py beside it. Exit status: 0 if the
proof is valid, 1 if it is not, 2 if the command line is wrong. docs/reference/ledger.md describes every byte.
"""

import argparse
import json
import struct
import sys
import tomllib
from base64 import b64decode
from datetime import UTC, datetime
from hashlib import sha256

from verify_certificate import (
    MALFORMED,
    Invalid,
    Json,
    group_of,
    is_signed,
    require,
    require_quorum,
    trace_ledgers,
)


def verify(proof: Json, keys: Json, members: Json | None = None, earlier: Json | None = None) -> list[Json]:
    """Returns the entries or heads. With an `earlier` proof, this one must show that it extends that."""
    require(("entries" in proof) != ("heads" in proof), "it must have either entries or heads")
    shown: list[Json] = proof["entries" if "entries" in proof else "heads"]
    require(shown, "it is empty")
    certificate = proof["certificate"]
    size, root = certificate["size"], digest(certificate["root"])
    ledgers = trace_ledgers(keys, members)
    require_quorum(
        group_of(ledgers[-1], members, certificate["epoch"]), 3, size, root, certificate["signatures"]
    )

    # The hashes of subtrees by their first and last position, beginning with the leaves.
    known = {(it["seq"], it["seq"]): leaf(it) for it in shown}
    require(len(known) == len(shown) and all(1 <= at <= size for at, _ in known), "a position is wrong")
    hashes = [digest(text) for text in proof["hashes"]]

    def subtree(first: int, last: int) -> bytes:
        if (first, last) in known:
            return known[first, last]
        if any(first <= it["seq"] <= last for it in shown):
            middle = first + (1 << (last - first).bit_length() - 1)
            known[first, last] = sha256(b"\1" + subtree(first, middle - 1) + subtree(middle, last)).digest()
        else:
            known[first, last] = hashes.pop(0)
        return known[first, last]

    require(subtree(1, size) == root and not hashes, "the hashes do not lead to the root that was signed")
    if earlier is not None:
        end, before = earlier["certificate"]["size"], digest(earlier["certificate"]["root"])
        require(any(it["seq"] == end for it in shown), f"it must show position {end}")
        require(subtree(1, end) == before, "the ledger does not extend the earlier one")
    if "entries" in proof:
        verify_entries(proof, ledgers)
        return shown
    return [{name: it[name] for name in ("seq", "digest", "time_ms")} for it in shown]


def verify_entries(proof: Json, ledgers: list[Json]) -> None:
    """Checks that the contents and their authors lead to the digests."""
    head = digest(proof["previous"])
    for it in proof["entries"]:
        entry = b64decode(it["entry_base64"], validate=True)
        require(("client" in it) != ("gateway" in it), "an entry has one author")
        if "client" in it:
            author = b"\0\0" + digest(it["client"])
            require(("sequence" in it) != ("expiry" in it), "an entry has a sequence or an expiry")
            kind, number = (2, it["sequence"]) if "sequence" in it else (6, it["expiry"])
            ledger = next((old for old in ledgers[:-1] if it["seq"] <= old["entries"]), ledgers[-1])
            signed = b"cot-led\1" + group_of(ledger, None, 0).digest + struct.pack("<BQQ", kind, 0, number)
            is_good = is_signed(author[2:], signed + sha256(entry).digest(), bytes.fromhex(it["signature"]))
            require(is_good, f"the client has not signed entry {it['seq']}")
        else:
            require(it["gateway"] > 0, "there is no node 0")
            author = struct.pack("<H", it["gateway"])
        chained = head + struct.pack("<Q", it["seq"]) + author + struct.pack("<Q", len(entry)) + entry
        head = sha256(b"coterie ledger\0\2" + chained).digest()
        require(head == digest(it["digest"]), f"entry {it['seq']} does not match its digest")
    require(proof["next"] == proof["entries"][-1]["seq"] + 1, "next does not follow the last entry")


def digest(text: str) -> bytes:
    require(len(value := bytes.fromhex(text)) == 32, "a digest has 32 bytes")
    return value


def leaf(it: Json) -> bytes:
    return sha256(struct.pack("<BQQ", 0, it["seq"], it["time_ms"] or 0) + digest(it["digest"])).digest()


def main() -> int:
    parser, file = argparse.ArgumentParser(description=__doc__), argparse.FileType("rb")
    parser.add_argument("keys", type=file, help="~/.local/state/coterie/NAME/keys/public")
    parser.add_argument("proof", type=file, nargs="?", default="-", help="standard input if omitted")
    parser.add_argument("--members", type=file, help="what GET /v1/ledger/members returned")
    parser.add_argument("--earlier", type=file, help="a proof that was verified before")
    given = parser.parse_args()
    try:
        proof, members, earlier = (it and json.load(it) for it in (given.proof, given.members, given.earlier))
        shown = verify(proof, tomllib.load(given.keys), members, earlier)
    except (Invalid, *MALFORMED) as error:
        print(f"NOT VALID: {error}")
        return 1
    certificate = proof["certificate"]
    print(f"valid: the replicas of epoch {certificate['epoch']} have signed up to {certificate['size']}")
    for old in (members or {}).get("continues", []):
        verdict = "endorsed by its replicas; later entries may exist there"
        if old["endorsement"] is None:
            verdict = "NOT endorsed by its replicas; only the new keys say so"
        print(f"goes on from the ledger of cluster {old['cluster']} after entry {old['entries']}: {verdict}")
    for it in shown:
        time = it["time_ms"] and datetime.fromtimestamp(it["time_ms"] // 1000, UTC).isoformat()
        content = repr(b64decode(it["entry_base64"])) if "entry_base64" in it else it["digest"]
        print(it["seq"], time or "-", content)
    return 0


if __name__ == "__main__":
    sys.exit(main())
