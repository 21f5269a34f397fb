"""A wasi:http component that counts requests, echoes bodies and calls other services."""

import asyncio
import itertools

from componentize_py_types import Err, Ok
from poll_loop import PollLoop, Sink, Stream, send
from wit_world import exports
from wit_world.imports import types

counter = itertools.count(1)


async def read(body: types.IncomingBody) -> bytes:
    stream = Stream(body)
    chunks = []
    while (chunk := await stream.next()) is not None:
        chunks.append(chunk)
    return b"".join(chunks)


async def call(service: str) -> tuple[int, bytes]:
    request = types.OutgoingRequest(types.Fields())
    request.set_scheme(types.Scheme_Http())
    request.set_path_with_query("/")
    try:
        request.set_authority(service)
        response = await send(request)
    except Err as error:
        return 502, f"{error.value}\n".encode()
    return response.status(), await read(response.consume())


async def route(request: types.IncomingRequest) -> tuple[int, bytes]:
    path = request.path_with_query() or "/"
    if path == "/echo":
        return 200, await read(request.consume())
    if path.startswith("/call/"):
        return await call(path.removeprefix("/call/"))
    return 200, f"request {next(counter)}\n".encode()


async def respond(request: types.IncomingRequest, out: types.ResponseOutparam) -> None:
    status, content = await route(request)
    response = types.OutgoingResponse(types.Fields())
    response.set_status_code(status)
    sink = Sink(response.body())
    types.ResponseOutparam.set(out, Ok(response))
    await sink.send(content)
    sink.close()


class IncomingHandler(exports.IncomingHandler):
    def handle(self, request: types.IncomingRequest, response_out: types.ResponseOutparam) -> None:
        loop = PollLoop()
        asyncio.set_event_loop(loop)
        loop.run_until_complete(respond(request, response_out))
