// node-redis with TLS, as the user of one prefix.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { createClient } from 'redis';

const socket = { tls: true, ca: readFileSync(process.env.COTERIE_CA), reconnectStrategy: false };
const client = await createClient({ url: process.env.REDIS_URL, socket }).connect();
assert.deepEqual(await client.multi().set('shop:b', 'é').get('shop:b').exec(), ['OK', 'é']);
await assert.rejects(client.get('other'), /NOPERM/);

const subscriber = await client.duplicate().connect();
const message = await new Promise((resolve) => {
  subscriber.subscribe('shop:news', resolve).then(() => client.publish('shop:news', 'hello'));
});
assert.equal(message, 'hello');
await Promise.all([client.close(), subscriber.close()]);
