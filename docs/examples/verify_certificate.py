#!/usr/bin/env python3
"""Verifies the proof of a ledger entry with nothing but the public keys of the cluster.

Usage: verify_certificate.py KEYS [PROOF [MEMBERS]]

  KEYS     the public keys: ~/.local/state/coterie/NAME/keys/public
  PROOF    what GET /v1/ledger/POSITION returned; standard input if omitted
  MEMBERS  what GET /v1/ledger/members returned, if the replicas have changed

Needs Python 3.11 and the package "cryptography". Exit status: 0 if the proof is valid, 1 if it is not,
2 if the command line is wrong. docs/reference/ledger.md describes every byte that is checked here.
"""

import json
import struct
import sys
import tomllib
from functools import cache
from hashlib import sha256
from pathlib import Path
from typing import Any, NamedTuple

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

Json = dict[str, Any]


class Invalid(Exception):
    """The proof does not hold; the message says why."""


# What reading a proof raises if it lacks a field, or has one of another type.
MALFORMED = (AttributeError, LookupError, TypeError, ValueError, struct.error)


def require(condition: object, reason: str) -> None:
    if not condition:
        raise Invalid(reason)


class Group(NamedTuple):
    """The replicas of an epoch."""

    digest: bytes
    members: dict[int, bytes]


def group_of(keys: Json, changes: Json | None, epoch: int) -> Group:
    """Follows the changes of the replicas from the founders up to this epoch."""
    steps = [keys, *(changes["changes"] if changes else [])]
    require(0 <= epoch < len(steps), f"it is of epoch {epoch}: get /v1/ledger/members after the proof")
    group = Group(b"", {})
    for number, step in enumerate(steps[: epoch + 1]):
        members = dict(sorted((int(node), bytes.fromhex(key)) for node, key in step["members"].items()))
        require(all(len(key) == 32 for key in members.values()), "a key has 32 bytes")
        listed = b"".join(struct.pack("<H", node) + key for node, key in members.items())
        if number > 0:
            require(step["epoch"] == number, "the changes are not in order")
            require_quorum(group, 4, number, sha256(listed).digest(), step["signatures"])
        front = b"coterie group\0\0\x01" + struct.pack("<QQQ", int(keys["cluster"], 16), number, len(members))
        group = Group(sha256(front + listed).digest(), members)
    return group


def require_quorum(group: Group, kind: int, number: int, digest: bytes, signatures: dict[str, str]) -> None:
    """Checks that a quorum has signed a tree head (kind 3) or a change (kind 4)."""
    signed, count = {int(node): bytes.fromhex(it) for node, it in signatures.items()}, len(group.members)
    require(len(signed) > (count + count // 4) // 2, "the signers are no quorum")
    statement = b"cot-led\x01" + group.digest + struct.pack("<BQQ", kind, 0, number) + digest
    for node, signature in signed.items():
        require(node in group.members, f"node {node} is not a member")
        require(is_signed(group.members[node], statement, signature), f"node {node} has not signed it")


def trace_ledgers(keys: Json, changes: Json | None) -> list[Json]:
    """The ledgers that continue each other, the current one last. The keys may be those of any of them."""
    if not changes or "continues" not in changes:
        return [keys]
    ledgers: list[Json] = [*changes["continues"], changes]
    founders = [group_of(it, None, 0) for it in ledgers]
    require(group_of(keys, None, 0) in founders, "the keys are those of another ledger")
    trusted = founders.index(group_of(keys, None, 0))
    for index, old in enumerate(ledgers[:-1]):
        end, size = bytes.fromhex(old["root"]) + bytes.fromhex(old["head"]), old["entries"]
        require(len(old["root"]) == len(old["head"]) == 64, "a digest has 32 bytes")
        accepted = sha256(b"continues" + end + founders[index].digest).digest()
        require_quorum(founders[index + 1], 9, size, accepted, old["acceptance"]["signatures"])
        last = group_of(old, old, len(old["changes"]))
        if old["endorsement"] is None:
            require(index < trusted, f"the replicas of cluster {old['cluster']} have not endorsed its successor")
        else:
            endorsed = b"continued; later entries may exist" + end + founders[index + 1].digest
            require_quorum(last, 10, size, sha256(endorsed).digest(), old["endorsement"]["signatures"])
    return ledgers


def verify(proof, keys, changes=None):
    """Returns the entry, who signed for it, and the batch, view and members that decided it."""
    *earlier, keys = trace_ledgers(keys, changes)
    group, members = group_of(keys, changes, proof.get("epoch", 0))
    members = list(members.items())

    # 1. The entry is in the request, which its author has signed.
    request = bytes.fromhex(proof["request"])
    author, serial, entries = parse_request(request)
    entry = bytes.fromhex(proof["entry_hex"])
    require(entry in entries, "the entry is not in the request")
    require(proof["entry"] is None or proof["entry"].encode() == entry, "entry and entry_hex differ")
    # Epoch 0 of a ledger that continues others has their requests, which were signed for one of their groups.
    is_inherited = earlier and proof.get("epoch", 0) == 0
    if isinstance(author, int):
        old_groups = [group_of(it, it, epoch) for it in earlier for epoch in range(len(it["changes"]) + 1)]
        groups = old_groups if is_inherited else [Group(group, dict(members))]
        scopes = [(it.members[author], it.digest) for it in groups if author in it.members]
        require(scopes, f"node {author} is not a member")
        phase, signed = 1, request[:-64]
    else:
        scopes = [(author, group_of(it, None, 0).digest) for it in (earlier if is_inherited else [keys])]
        phase, signed = 6 if request[42:44] == bytes(2) else 2, entry  # With 6, the serial is an expiry.
    rest = struct.pack("<BQQ", phase, 0, serial) + sha256(signed).digest()
    is_good = any(is_signed(key, b"cot-led\x01" + scope + rest, request[-64:]) for key, scope in scopes)
    require(is_good, "the signature of the author is not valid")

    # 2. The request is in the batch.
    digests, place = [bytes.fromhex(digest) for digest in proof["batch"]["requests"]], proof["batch"]["place"]
    require(digests[place : place + 1] == [sha256(request).digest()], "the request is not in the batch")
    if (time_ms := proof.get("time_ms")) is not None:
        require(digests[-1] == sha256(b"cot-time" + struct.pack("<Q", time_ms)).digest(), "the time is wrong")
    batch = sha256(b"coterie batch\0\0\x02" + struct.pack("<Q", len(digests)) + b"".join(digests)).digest()

    # 3. A quorum has decided the batch.
    certificate = proof["certificate"]
    view, number, signers = certificate["view"], certificate["number"], certificate["signers"]
    count = len(members)
    faulty = count // 4
    quorum = (count + faulty) // 2 + 1
    fast_quorum = max(quorum, (2 * count + 2 * faulty - quorum) // 2 + 1)
    needed = {"commit": quorum, "prepare": fast_quorum}.get(certificate["phase"])
    require(needed, "the certificate is not one of a decision")
    require(len(set(signers)) == len(signers) >= needed, f"{needed} different members must sign")
    require(len(signers) == len(certificate["signatures"]), "there must be a signature for each signer")
    for signer, signature in zip(signers, certificate["signatures"]):
        require(signer in dict(members), f"node {signer} is not a member")
        phase = {"commit": 3, "prepare": 2}[certificate["phase"]]
        if phase == 2 and signer == members[view % count][0]:
            phase = 1  # The primary's proposal counts as its prepare.
        statement = b"cot-bft\x02" + group + struct.pack("<BQQ", phase, view, number) + batch
        good = is_signed(dict(members)[signer], statement, bytes.fromhex(signature))
        require(good, f"the signature of node {signer} is not valid")

    # The other fields repeat what was signed. Position ("seq") and head ("digest") are not signed here.
    gateway, client = (author, None) if isinstance(author, int) else (None, author.hex())
    said = [proof[name] for name in ("group", "gateway", "client", "serial", "view")]
    said += [proof["batch"]["number"], proof["batch"]["digest"], certificate["digest"]]
    signed = [group.hex(), gateway, client, serial, view, number, batch.hex(), batch.hex()]
    require(said == signed, "a field contradicts what was signed")
    author = f"client {client}" if client else f"node {gateway}"
    return {"entry": entry, "author": author, "batch": number, "view": view, "signers": signers}


def parse_request(request):
    """Returns the author (a node's number or a client's key), the serial and the entries."""
    author, at = struct.unpack_from("<H", request)[0], 2
    if author == 0:
        author, at = request[2:34], 34
    serial, count = struct.unpack_from("<QH", request, at)
    if count == 0 and isinstance(author, bytes):
        count = 1  # The request expires.
    entries, at = [], at + 10
    for _ in range(count):
        length = struct.unpack_from("<I", request, at)[0]
        entries.append(request[at + 4 : at + 4 + length])
        at += 4 + length
    require(at + 64 == len(request), "the request is malformed")
    require(count == 1 or count > 1 and isinstance(author, int), "the request has a wrong number of entries")
    return author, serial, entries


def is_signed(key: bytes, statement: bytes, signature: bytes) -> bool:
    """Ed25519 by the ledger's rules: RFC 8032 without the cofactor, and no point of small order."""
    r = decompress(signature[:32])
    if not is_strong(key) or not r or multiply(8, r) == IDENTITY:
        return False
    try:
        Ed25519PublicKey.from_public_bytes(key).verify(signature, statement)
        return True
    except InvalidSignature:
        return False


# The curve of RFC 8032, section 5.1: its prime, its constant d, and the order of the base point.
P = 2**255 - 19
D = -121665 * pow(121666, -1, P) % P
ORDER = 2**252 + 27742317777372353535851937790883648493
IDENTITY = (0, 1)


@cache
def is_strong(key):
    """Whether a key is in canonical form, and of prime order."""
    point = decompress(key)
    return bool(point) and point != IDENTITY and multiply(ORDER, point) == IDENTITY


def decompress(encoded):
    number = int.from_bytes(encoded, "little")
    y, sign = number % 2**255, number >> 255
    square = (y * y - 1) * pow(D * y * y + 1, -1, P) % P
    x = pow(square, (P + 3) // 8, P)
    if x * x % P != square:
        x = x * pow(2, (P - 1) // 4, P) % P
    if len(encoded) != 32 or y >= P or x * x % P != square or (x == 0 and sign):
        return None
    return (x if x % 2 == sign else P - x, y)


def multiply(factor, point):
    product = IDENTITY
    while factor:
        if factor % 2:
            product = add(product, point)
        point, factor = add(point, point), factor // 2
    return product


def add(one, other):
    (x1, y1), (x2, y2) = one, other
    k = D * x1 * x2 * y1 * y2 % P
    return ((x1 * y2 + x2 * y1) * pow(1 + k, -1, P) % P, (y1 * y2 + x1 * x2) * pow(1 - k, -1, P) % P)


def main(arguments):
    if len(arguments) not in (1, 2, 3) or arguments[0].startswith("-"):
        print(__doc__, file=sys.stderr)
        return 2
    with open(arguments[0], "rb") as file:
        keys = tomllib.load(file)
    try:
        with open(arguments[1], "rb") if arguments[1:] else sys.stdin.buffer as file:
            changes = json.loads(Path(arguments[2]).read_bytes()) if arguments[2:] else None
            found = verify(json.load(file), keys, changes)
    except (Invalid, *MALFORMED) as error:
        print(f"NOT VALID: {error}")
        return 1
    signers = ", ".join(map(str, found["signers"]))
    print(f"valid: {found['entry']!r}")
    print(f"signed by {found['author']}; batch {found['batch']}, decided in view {found['view']} by nodes {signers}")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
