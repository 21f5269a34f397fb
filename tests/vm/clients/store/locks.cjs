// redlock and rate-limiter-flexible, with a contender for each URL in the arguments.
const assert = require("node:assert/strict");
const { after, test } = require("node:test");
const { setTimeout } = require("node:timers/promises");
const Redis = require("ioredis");
const { RateLimiterRedis, RateLimiterRes } = require("rate-limiter-flexible");
const Redlock = require("redlock");

const TURNS = 10;
const clients = process.argv.slice(2).map((url) => new Redis(url));
after(() => Promise.all(clients.map((client) => client.quit())));

// The nodes are one store, so each Redlock has a single client.
const redlock = (client) => new Redlock([client], { retryCount: 1000, retryDelay: 30, retryJitter: 20 });

test("redlock admits one at a time", async () => {
  const count = async (client) => {
    for (let turn = 0; turn < TURNS; turn++) {
      const lock = await redlock(client).lock(["red:a", "red:b"], 600_000);
      const value = Number(await client.get("red:count"));
      await setTimeout(5);
      await client.set("red:count", value + 1);
      await lock.unlock();
    }
  };
  await Promise.all(clients.map(count));
  assert.equal(Number(await clients[0].get("red:count")), TURNS * clients.length);
});

test("redlock expires and extends", async () => {
  const expired = await redlock(clients[0]).lock("red:a", 1000);
  const heir = await redlock(clients[1]).lock("red:a", 30_000);
  await assert.rejects(expired.unlock(), Redlock.LockError);
  await heir.extend(100_000);
  assert.ok((await clients[2].pttl("red:a")) > 30_000);
  await heir.unlock();
});

test("rate-limiter-flexible grants each point once", async () => {
  const limiters = clients.map(
    (storeClient) => new RateLimiterRedis({ storeClient, points: 25, duration: 600 }),
  );
  const attempts = limiters.flatMap((limiter) => Array.from({ length: TURNS }, () => limiter.consume("ann")));
  const results = await Promise.allSettled(attempts);
  for (const { reason } of results) assert.ok(!reason || reason instanceof RateLimiterRes, reason);
  const remaining = results.flatMap(({ value }) => value?.remainingPoints ?? []);
  assert.deepEqual(
    remaining.sort((a, b) => a - b),
    [...Array(25).keys()],
  );

  const [one, two] = limiters;
  await one.reward("ann", attempts.length - 1);
  assert.equal((await two.get("ann")).consumedPoints, 1);
  await one.block("ann", 2);
  await assert.rejects(two.consume("ann"), RateLimiterRes);
  while (await two.get("ann")) await setTimeout(200);
  assert.equal((await two.consume("ann")).remainingPoints, 24);
});
