// ioredis with its default settings. See ./run.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { setTimeout } from 'node:timers/promises';
import Redis from 'ioredis';

const client = new Redis(Number(process.argv[2])).on('error', (error) => console.log(String(error)));
assert.deepEqual(await client.multi().set('name', 'é').get('name').exec(), [[null, 'OK'], [null, 'é']]);
assert.deepEqual((await client.scanStream().toArray()).flat(), ['name']);
await client.watch('name');
await client.set('name', 'changed');
assert.equal(await client.multi().del('name').exec(), null);

const subscriber = client.duplicate();
await subscriber.psubscribe('n*');
const [message] = await Promise.all([once(subscriber, 'pmessage'), client.publish('news', 'hello')]);
assert.deepEqual(message, ['n*', 'news', 'hello']);
await subscriber.quit();

for (;;) {
  process.stdout.write(`${await client.incr('count').catch(String)}\n`);
  await setTimeout(2);
}
