"""s3.py URL HOST: signs a request with botocore, and verifies what app.mjs has received as S3 would."""

import json
import sys

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.httpsession import URLLib3Session

signer = S3SigV4Auth(Credentials("test", "test"), "s3", "test")
sent = AWSRequest("GET", sys.argv[1], {"Host": sys.argv[2]})
signer.add_auth(sent)
seen = json.loads(URLLib3Session().send(sent.prepare()).content)

headers = seen["headers"]
claims = dict(part.split("=") for part in headers["authorization"].split(", "))
signed = {name: headers[name] for name in claims["SignedHeaders"].split(";")}
received = AWSRequest("GET", f"http://{headers['host']}{seen['url']}", signed)
received.context["timestamp"] = headers["x-amz-date"]
signature = signer.signature(signer.string_to_sign(received, signer.canonical_request(received)), received)
assert signature == claims["Signature"], f"the signature does not match {seen['url']}"
