// The library etcd3, with a client for each of the three endpoints in the arguments.
const assert = require("node:assert/strict");
const { on, once } = require("node:events");
const { Etcd3, EtcdLockFailedError } = require("etcd3");

const clients = process.argv.slice(2).map((address) => new Etcd3({ hosts: `http://${address}` }));
const [one, two, three] = clients;

async function keys() {
  const watcher = await three.watch().prefix("n/").withPreviousKV().create();
  const deletions = on(watcher, "delete");
  const lease = one.lease(60);
  await lease.put("n/2").value("leased");
  await two.put("n/1").value("é");
  assert.deepEqual(await three.getAll().prefix("n/").strings(), { "n/1": "é", "n/2": "leased" });
  assert.equal((await lease.keepaliveOnce()).TTL, "60");
  await lease.revoke();
  const [item, previous] = (await deletions.next()).value;
  assert.equal(`${item.key} ${previous.value}`, "n/2 leased");
  await watcher.cancel();
}

async function transactions() {
  const increment = async (tx) => tx.put("n-count").value((await tx.get("n-count").number()) + 1);
  await one.put("n-count").value(0);
  for (let turn = 0; turn < 5; turn++) {
    await Promise.all(clients.map((client) => client.stm({ retries: 10 }).transact(increment)));
  }
  assert.equal(await two.get("n-count").number(), 15);
}

async function locks() {
  await one.lock("n-lock").do(() => assert.rejects(two.lock("n-lock").acquire(), EtcdLockFailedError));
  assert.equal(await three.lock("n-lock").do(() => "held"), "held");
}

async function elections() {
  const first = one.election("n").campaign("ann");
  await once(first, "elected");
  const second = two.election("n").campaign("bob");
  const observer = await three.election("n").observe();
  assert.equal(observer.leader(), "ann");
  await Promise.all([once(second, "elected"), first.resign()]);
  while (observer.leader() !== "bob") await once(observer, "change");
  await observer.cancel();
  await second.resign();
}

// Node.js also exits if it has nothing left to wait for.
process.exitCode = 1;
keys()
  .then(transactions)
  .then(locks)
  .then(elections)
  .then(() => process.exit(0));
