// Frames on closed and earlier streams (RFC 9113, sections 5.1 and 5.1.1), which no library sends.

import assert from "node:assert/strict";
import { constants } from "node:http2";
import net from "node:net";
import { test } from "node:test";
import { serve } from "./app.mjs";
import * as rig from "./rig.mjs";

const [DATA, HEADERS, RST_STREAM, SETTINGS, GOAWAY] = [0, 1, 3, 4, 7];
const [END_STREAM, END_HEADERS] = [1, 4];
const { NGHTTP2_CANCEL, NGHTTP2_PROTOCOL_ERROR, NGHTTP2_STREAM_CLOSED } = constants;

const frame = (type, flags, stream, payload = []) =>
  Buffer.from([0, 0, payload.length, type, flags, 0, 0, 0, stream, ...payload]);
const literal = (text) => [text.length, ...Buffer.from(text)];
const data = frame(DATA, END_STREAM, 1, [0]);
const reset = frame(RST_STREAM, 0, 1, [0, 0, 0, NGHTTP2_CANCEL]);

function head(stream, path, flags = END_STREAM) {
  const fields = Object.entries({ ":method": "GET", ":scheme": "http", ":authority": "web", ":path": path });
  return frame(
    HEADERS,
    END_HEADERS | flags,
    stream,
    fields.flatMap((field) => [0, ...field.flatMap(literal)]),
  );
}

/** Sends `first`, and `later` after the end of the response. Returns the first error of the node. */
async function errorAfter(first, later) {
  const socket = net.connect(rig.MESH_PORT, rig.HOST);
  socket.setTimeout(3000, () => socket.destroy(new Error("the node reports no error")));
  socket.write(
    Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), frame(SETTINGS, 0, 0), ...first]),
  );
  let input = Buffer.alloc(0);
  const length = () => 9 + (input.length < 3 ? 0 : input.readUIntBE(0, 3));
  for await (const chunk of socket) {
    for (input = Buffer.concat([input, chunk]); input.length >= length(); input = input.subarray(length())) {
      const [type, flags] = input.subarray(3);
      if (type === RST_STREAM || type === GOAWAY)
        return { type, code: input.readUInt32BE(type === GOAWAY ? 13 : 9) };
      if (later && type <= HEADERS && flags & END_STREAM) socket.write(later);
    }
  }
}

test("frames that come too late", async (t) => {
  await serve(t, "web");
  for (const [name, late] of Object.entries({ DATA: data, HEADERS: head(1, "/") })) {
    await t.test(`${name} after a reset`, async () => {
      assert.equal((await errorAfter([head(1, "/silence", 0), reset, late])).code, NGHTTP2_STREAM_CLOSED);
    });
    await t.test(`${name} after the response`, async () => {
      assert.equal((await errorAfter([head(1, "/")], late)).code, NGHTTP2_STREAM_CLOSED);
    });
  }
  await t.test("a new stream with a lower number", async () => {
    assert.deepEqual(await errorAfter([head(5, "/"), head(3, "/")]), {
      type: GOAWAY,
      code: NGHTTP2_PROTOCOL_ERROR,
    });
  });
});
