"""A Flask application with a route that has a parameter, and answers with JSON. It only serves short GETs."""

import encodings.idna  # noqa: F401 (a component has only the modules that were imported when it was built)
import io
import sys

from componentize_py_types import Ok
from flask import Flask
from wit_world import exports
from wit_world.imports import types

app = Flask(__name__)


@app.get("/items/<item>")
def show(item: str) -> dict[str, object]:
    return {"id": item, "tags": ["small", "blue"], "price": 12.5}


def call_flask(path: str) -> tuple[int, list[tuple[str, str]], bytes]:
    heads = []
    environment = {
        "REQUEST_METHOD": "GET",
        "PATH_INFO": path,
        "SERVER_NAME": "flask",
        "SERVER_PORT": "80",
        "wsgi.url_scheme": "http",
        "wsgi.input": io.BytesIO(),
        "wsgi.errors": sys.stderr,
    }
    body = b"".join(app(environment, lambda status, headers: heads.append((status, headers))))
    status, headers = heads[0]
    return int(status.split()[0]), headers, body


class IncomingHandler(exports.IncomingHandler):
    def handle(self, request: types.IncomingRequest, response_out: types.ResponseOutparam) -> None:
        status, headers, content = call_flask(request.path_with_query() or "/")
        fields = types.Fields.from_list([(name, value.encode()) for name, value in headers])
        response = types.OutgoingResponse(fields)
        response.set_status_code(status)
        body = response.body()
        types.ResponseOutparam.set(response_out, Ok(response))
        with body.write() as stream:
            stream.blocking_write_and_flush(content)
        types.OutgoingBody.finish(body, None)


call_flask("/items/0")  # Flask imports some modules at its first request.
