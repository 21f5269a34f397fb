// A Hono application with a route that has a parameter, and answers with JSON.

import { Hono } from "hono";

const app = new Hono();

app.get("/items/:id", (c) => c.json({ id: c.req.param("id"), tags: ["small", "blue"], price: 12.5 }));

addEventListener("fetch", (event) => event.respondWith(app.fetch(event.request)));
