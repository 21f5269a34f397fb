// Counts through Sentinel with ioredis or node-redis. See failover.py.

const { readFileSync } = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const library = process.argv[2];
const { REDIS_SENTINELS, COTERIE_USER: username, COTERIE_TOKEN: password, COTERIE_CA } = process.env;
const tls = COTERIE_CA && { ca: readFileSync(COTERIE_CA) };
const sentinels = REDIS_SENTINELS.split(',')
  .map((address) => address.split(':'))
  .map(([host, port]) => ({ host, port: Number(port) }));
const complain = (error) => console.error(`${error}`);

function ioredis() {
  const { Redis } = require('ioredis');
  const forSentinels = { sentinelUsername: username, sentinelPassword: password, sentinelTLS: tls };
  const secure = tls && { username, password, tls, enableTLSForSentinelMode: true, ...forSentinels };
  return new Redis({ name: 'mymaster', sentinels, ...secure }).on('error', complain);
}

function nodeRedis() {
  const options = tls ? { username, password, socket: { tls: true, ...tls } } : {};
  const client = require('redis').createSentinel({
    name: 'coterie',
    sentinelRootNodes: sentinels,
    nodeClientOptions: options,
    sentinelClientOptions: options,
  });
  return client.on('error', complain).connect();
}

async function main() {
  const client = await (library === 'ioredis' ? ioredis() : nodeRedis());
  for (;;) {
    try {
      const count = await client.incr(`shop:${library}`);
      console.log(count, (await client.info('server')).match(/\nnode:(\d+)/)[1]);
    } catch (error) {
      complain(error);
    }
    await sleep(100);
  }
}

main();
