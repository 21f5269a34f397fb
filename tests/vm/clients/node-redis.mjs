// node-redis with its default settings. See ./run.
import assert from 'node:assert/strict';
import { setTimeout } from 'node:timers/promises';
import { createClient, WatchError } from 'redis';

const client = await createClient({ url: `redis://localhost:${process.argv[2]}` })
  .on('error', (error) => console.log(String(error)))
  .connect();
assert.deepEqual(await client.multi().set('name', 'é').get('name').exec(), ['OK', 'é']);
assert.deepEqual((await client.scan('0')).keys, ['name']);
assert.equal((await client.clientInfo()).id, await client.clientId());
await client.watch('name');
await client.set('name', 'changed');
await assert.rejects(client.multi().del('name').exec(), WatchError);

const subscriber = await client.duplicate().connect();
const message = await new Promise((resolve) => {
  subscriber.subscribe('news', resolve).then(() => client.publish('news', 'hello'));
});
assert.equal(message, 'hello');
await subscriber.close();

for (;;) {
  process.stdout.write(`${await client.incr('count').catch(String)}\n`);
  await setTimeout(2);
}
