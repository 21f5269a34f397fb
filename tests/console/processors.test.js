// A node with two processors.

import assert from "node:assert/strict";
import { test } from "node:test";
import { findCluster, launch, look, newProfile, shows, table } from "./browser.js";

test("the overview shows how busy each processor is", async (context) => {
  const cluster = await findCluster();
  const browser = await launch();
  context.after(() => browser.close());
  const profile = await newProfile(browser, cluster);
  const page = await profile.open(cluster.link(1));
  // The columns are the busy time, jobs, the queue, frames, those passed on, and flows.
  await shows(table(page, "Processors"), /0 \(event loop\)\s+\d+ %\s+0\s+0\s+\d+\s+0\s+\d+\s/);
  await shows(table(page, "Processors"), /1 \(worker\)\s+0 %\s+0\s+–\s+–\s+–\s+0/);
  await look(page, "processors");
  assert.deepEqual(profile.problems, []);
});
