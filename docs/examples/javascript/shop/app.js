// A Hono application that keeps a counter in the store, reads its settings, logs, and calls an outside API.

import { get as setting } from "wasi:config/store@0.2.0-rc.1";
import { increment } from "wasi:keyvalue/atomics@0.2.0-draft";
import { open } from "wasi:keyvalue/store@0.2.0-draft";
import { log } from "wasi:logging/logging@0.1.0-draft";
import { Hono } from "hono";

const app = new Hono();

// Hono's own error handler does not catch what the interfaces throw. Their errors have a `payload`.
app.use(async (c, next) => {
  try {
    await next();
  } catch (error) {
    log("error", "shop", JSON.stringify(error.payload ?? `${error}`));
    return c.text("Something has gone wrong.\n", 500);
  }
});

app.get("/", (c) => {
  const count = increment(open(""), "visitors", BigInt(1));
  log("info", "shop", `visitor ${count} has arrived`);
  return c.text(`${setting("GREETING") ?? "Hello"}, visitor ${count}\n`);
});

app.get("/rate", async (c) => {
  const url = setting("RATES_URL");
  if (!url) return c.text("RATES_URL is not set\n", 503);
  const answer = await fetch(url);
  return c.text(await answer.text(), answer.ok ? 200 : 502);
});

app.post("/reset", (c) => {
  open("").set("visitors", new TextEncoder().encode("0"));
  log("info", "shop", "the counter was reset");
  return c.text("reset\n");
});

addEventListener("fetch", (event) => event.respondWith(app.fetch(event.request)));
