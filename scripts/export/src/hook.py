#!/usr/bin/env python3
"""KubeVirt's hook onDefineDomain: adds the QEMU options in an annotation of the machine to its domain."""

import argparse
import json
from xml.etree import ElementTree

QEMU = "http://libvirt.org/schemas/domain/qemu/1.0"

parser = argparse.ArgumentParser()
parser.add_argument("--vmi", type=json.loads, required=True)
parser.add_argument("--domain", type=ElementTree.fromstring, required=True)
given = parser.parse_args()

ElementTree.register_namespace("qemu", QEMU)
line = given.domain.find(f"{{{QEMU}}}commandline")
if line is None:
    line = ElementTree.SubElement(given.domain, f"{{{QEMU}}}commandline")
options = json.loads(given.vmi["metadata"]["annotations"]["coterie/qemu-options"])
# The hook may be given its own result.
if options[-1] not in (argument.get("value") for argument in line):
    for option in options:
        ElementTree.SubElement(line, f"{{{QEMU}}}arg", value=option)
print(ElementTree.tostring(given.domain, encoding="unicode"))
