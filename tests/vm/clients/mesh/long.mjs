// Calls that are silent for minutes. They all run at the same time.

import assert from "node:assert/strict";
import { once } from "node:events";
import { chownSync, readdirSync } from "node:fs";
import { describe, it } from "node:test";
import { serve } from "./app.mjs";
import * as rig from "./rig.mjs";

const SILENCE_S = Number(process.env.SILENCE_S ?? 320);
const CALL_S = Math.min(SILENCE_S, 110);
const NOBODY = 65_534;

/** Registers a TCP service, and returns the port of the host that leads to it. */
async function expose(name, port) {
  await rig.register(name, port, { protocol: "tcp", port });
  const entrance = rig.sparePort();
  await rig.coterie("expose", name, entrance);
  return entrance;
}

describe("long calls", { concurrency: true }, () => {
  it(`a gRPC call with a deadline of 120 s takes ${CALL_S} s`, async (t) => {
    await rig.serveGrpc(t, "patient");
    assert.deepEqual(await rig.callGrpc("patient", "Sleep", { argument: CALL_S, deadlineS: 120 }), { OK: 1 });
  });

  it("the timeout of a service limits a deadline", async (t) => {
    await rig.serveGrpc(t, "strict", { timeout_ms: 2000 });
    const statuses = await rig.callGrpc("strict", "Sleep", { argument: 10, deadlineS: 120 });
    assert.deepEqual(statuses, { DEADLINE_EXCEEDED: 1 });
  });

  it("a WebSocket stays open without an idle timeout", async (t) => {
    await serve(t, "chat", { idle_timeout_ms: 0 });
    const socket = rig.webSocket("chat");
    t.after(() => socket.terminate());
    await once(socket, "open");
    await rig.sleep(SILENCE_S * 1000);
    await rig.assertEchoes(socket);
  });

  it("psql waits for pg_sleep", async (t) => {
    const programs = `/usr/lib/postgresql/${Math.max(...readdirSync("/usr/lib/postgresql"))}/bin`;
    const [cwd, port] = [rig.temporaryFolder(), rig.sparePort()];
    // PostgreSQL refuses to run as root.
    const options = process.getuid() === 0 ? { cwd, uid: NOBODY, gid: NOBODY } : { cwd };
    if (options.uid) chownSync(cwd, NOBODY, NOBODY);
    await rig.run(`${programs}/initdb`, ["--no-sync", "--no-locale", "-U", "postgres", cwd], options);
    rig.start(
      t,
      `${programs}/postgres`,
      ["-D", cwd, "-h", rig.HOST, "-p", port, "-k", "", "--log-min-messages=fatal"],
      options,
    );
    const url = `postgresql://postgres@${rig.HOST}:${await expose("database", port)}`;
    const query = (sql) => rig.run(`${programs}/psql`, ["-XAtc", sql, url]);
    await rig.until("PostgreSQL is ready", () => query("select 1"));
    assert.equal(await query(`select 'awake' from pg_sleep(${SILENCE_S})`), "awake\n");
  });

  it("redis-cli stays subscribed", async (t) => {
    const port = rig.sparePort();
    // Debian's redis-server is a link to this program.
    const options = { argv0: "redis-server", cwd: rig.temporaryFolder() };
    rig.start(t, "redis-check-rdb", ["--bind", rig.HOST, "--port", port, "--save", ""], options);
    const entrance = await expose("cache", port);
    const { stdout } = rig.start(t, "redis-cli", ["-p", entrance, "subscribe", "news"]);
    await once(stdout, "data");
    const message = once(stdout, "data");
    await rig.sleep(SILENCE_S * 1000);
    assert.equal(await rig.run("redis-cli", ["-p", entrance, "publish", "news", "hello"]), "1\n");
    assert.equal(String(await message), "message\nnews\nhello\n");
  });
});
