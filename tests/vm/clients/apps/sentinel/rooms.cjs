// Runs two socket.io servers, each with its own node, and prints what they find. See socket_io.py.

const { createAdapter } = require('@socket.io/redis-adapter');
const { Redis } = require('ioredis');
const { once } = require('node:events');
const { createServer } = require('node:http');
const { Server } = require('socket.io');
const { io: connect } = require('socket.io-client');

const WITHIN_MS = 20_000;

async function serve(name, address) {
  const [publisher, subscriber] = [0, 1].map(() => new Redis(`redis://${address}`));
  const http = createServer().listen(0, '127.0.0.1');
  const io = new Server(http, { adapter: createAdapter(publisher, subscriber, { requestsTimeout: WITHIN_MS }) });
  io.on('connection', (socket) => {
    socket.data.name = socket.handshake.auth.name;
    socket.join(socket.handshake.auth.room);
  });
  io.on('who', (answer) => answer(name));
  // The reply follows the confirmations of the adapter's subscriptions.
  await Promise.all([once(http, 'listening'), subscriber.ping()]);
  return { io, subscriber, url: `http://127.0.0.1:${http.address().port}` };
}

async function join(server, name, room) {
  const socket = connect(server.url, { auth: { name, room }, transports: ['websocket'], forceNew: true });
  const heard = [];
  socket.on('news', (text) => heard.push(text)).on('name', (answer) => answer(name));
  await once(socket, 'connect');
  return heard;
}

async function main() {
  const [first, second] = await Promise.all([serve('first', process.argv[2]), serve('second', process.argv[3])]);
  const heard = {
    ann: await join(first, 'ann', 'red'),
    bob: await join(second, 'bob', 'red'),
    cyd: await join(second, 'cyd', 'blue'),
  };
  const names = async (sockets) => (await sockets.fetchSockets()).map((it) => it.data.name).sort();
  const acknowledge = async (sockets) => (await sockets.timeout(WITHIN_MS).emitWithAck('name')).sort();
  const found = { heard };
  for (const [name, { io }] of Object.entries({ first, second })) {
    io.emit('news', `all from ${name}`);
    io.to('blue').emit('news', `blue from ${name}`);
    found[name] = {
      servers: await io.of('/').adapter.serverCount(),
      sockets: await names(io),
      red: await names(io.in('red')),
      acknowledged: await acknowledge(io),
      acknowledgedInBlue: await acknowledge(io.to('blue')),
      others: await io.serverSideEmitWithAck('who'),
    };
  }
  await second.subscriber.quit();
  found.withoutSecond = await names(first.io);
  console.log(JSON.stringify(found));
  process.exit(0);
}

main();
