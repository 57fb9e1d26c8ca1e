// tests/e2e/client_redis.js - drives kvd with npm's ioredis, or its redis (node-redis).
//
//   client_redis.js LIBRARY uses PORT OTHERPORT     prints "ok ..." or "not ok ..." per test
//   client_redis.js LIBRARY writes PORT STOPFILE    see 310_redis_failover.sh
'use strict';
const assert = require('assert');
const fs = require('fs');
const path = require('path');

const [name, mode, port, last] = process.argv.slice(2);
const library = require(name);
const host = '127.0.0.1';
const PATIENCE_MS = 60000;
const same = assert.deepStrictEqual;
const range = (n) => [...Array(n).keys()];

// What the two spell differently. Both know each command in capitals or in lower case.
const spelling = {
  ioredis: {
    single: (at, db) => new library.Redis({ host, port: at, db, lazyConnect: true, connectTimeout: PATIENCE_MS }),
    cluster: (at) => new library.Cluster([{ host, port: at }], {
      lazyConnect: true, slotsRefreshTimeout: PATIENCE_MS, redisOptions: { connectTimeout: PATIENCE_MS },
    }),
    masters: (r) => r.nodes('master').length,
    command: (word) => word.toLowerCase(),
    setNew: (r, key, value, ms) => r.set(key, value, 'PX', ms, 'NX'),
    script: (r, text, key, arg) => {
      r.defineCommand('script1', { numberOfKeys: 1, lua: text });
      return r.script1(key, arg);
    },
    window: async (r, key, now) => (await r.multi().zremrangebyscore(key, 0, now - 3)
      .zadd(key, now, `hit${now}`).zcard(key).expire(key, 1000).exec())[2][1],
    // A cluster's subscriber is at a node of its own choice.
    subscribe: (r, channel, hear) => r.on('message', (_, text) => hear(text)).subscribe(channel),
    listeners: async (r, channel) => Number((await r.pubsub('NUMSUB', channel))[1]),
    close: (r) => r.disconnect(),
  },
  redis: {
    single: (at, database) => library.createClient({
      socket: { host, port: at, connectTimeout: PATIENCE_MS }, database, commandOptions: { timeout: PATIENCE_MS },
    }),
    cluster: (at) => library.createCluster({
      rootNodes: [{ url: `redis://${host}:${at}` }],
      defaults: { socket: { connectTimeout: PATIENCE_MS } },
      commandOptions: { timeout: PATIENCE_MS },
    }),
    masters: (r) => r.masters.length,
    command: (word) => word,
    setNew: (r, key, value, ms) => r.set(key, value, { condition: 'NX', expiration: { type: 'PX', value: ms } }),
    script: (r, text, key, arg) => r.eval(text, { keys: [key], arguments: [arg] }),
    window: async (r, key, now) => (await r.multi().zRemRangeByScore(key, 0, now - 3)
      .zAdd(key, { score: now, value: `hit${now}` }).zCard(key).expire(key, 1000).exec())[2],
    subscribe: (r, channel, hear) => r.subscribe(channel, hear),
    listeners: async (r, channel) => (await r.pubSubNumSub(channel))[channel],
    close: (r) => r.destroy(),
  },
}[name];

const call = (r, word, ...args) => r[spelling.command(word)](...args);

async function connect(kind, at, db) {
  const r = spelling[kind](Number(at), db);
  r.on('error', (e) => console.log(`error ${e.message}`));
  await r.connect();
  return r;
}

async function until(isTrue) {
  const end = performance.now() + PATIENCE_MS;
  while (!(await isTrue())) {
    assert(performance.now() < end, `timed out waiting for: ${isTrue}`);
    await new Promise((go) => setTimeout(go, 20));
  }
}

async function ttlIs(r, key, above, most) {
  const ttl = await r.ttl(key);
  assert(ttl > above && ttl <= most, `TTL is ${ttl}`);
}

// Each gets a client, and a key of its own.
const tests = {
  async cache(r, key) {
    const keys = range(100).map((i) => `${key}:${i}`);
    const page = (k) => JSON.stringify({ k, text: 'ü\r\n' });
    same(await r.get(keys[0]), null);
    await Promise.all(keys.map((k) => call(r, 'SETEX', k, 3600, page(k))));
    same(await Promise.all(keys.map((k) => r.get(k))), keys.map(page));
    await ttlIs(r, keys[0], 3000, 3600);
    same(await spelling.setNew(r, key, 'brief', 20), 'OK');
    await until(async () => (await r.get(key)) === null);
  },

  async 'session store'(r, key) {
    same(await call(r, 'HSET', key, { user: 'ada', visits: '1' }), 2);
    same(await r.expire(key, 1000), 1);
    same(await call(r, 'HINCRBY', key, 'visits', 1), 2);
    await ttlIs(r, key, 0, 1000);
    same({ ...(await call(r, 'HGETALL', key)) }, { user: 'ada', visits: '2' });
    await assert.rejects(r.get(key), /WRONGTYPE/);
    same(await r.del(key), 1);
    same({ ...(await call(r, 'HGETALL', key)) }, {});
  },

  async 'rate limiter by a script'(r, key) {
    const text = `local n = redis.call('incr', KEYS[1])
      if n == 1 then redis.call('expire', KEYS[1], ARGV[1]) end
      return n`;
    same(await Promise.all(range(50).map(() => spelling.script(r, text, key, '1000'))),
      range(50).map((i) => i + 1));
    await ttlIs(r, key, 0, 1000);
  },

  async 'sliding window by MULTI'(r, key) {
    const counts = [];
    for (const now of [10, 11, 12, 13, 20]) counts.push(await spelling.window(r, key, now));
    same(counts, [1, 2, 3, 3, 1]);
  },

  async lock(r, key) {
    const release = (token) => spelling.script(r,
      "if redis.call('get', KEYS[1]) == ARGV[1] then return redis.call('del', KEYS[1]) end return 0", key, token);
    const answers = await Promise.all(range(10).map((i) => spelling.setNew(r, key, `token${i}`, 1000000)));
    same(answers.filter((a) => a !== null), ['OK']);
    same(await release('another token'), 0);
    same(await release(`token${answers.indexOf('OK')}`), 1);
    same(await spelling.setNew(r, key, 'next', 1000000), 'OK');
  },

  // Two nodes publish, so one of them at least is not the subscriber's.
  async channels(r, channel) {
    const heard = [];
    await spelling.subscribe(r, channel, (text) => heard.push(text));
    for (const at of [last, port]) {
      const publisher = await connect('single', at, 0);
      const texts = range(20).map((i) => `${at} ${i}`);
      await until(async () => (await spelling.listeners(publisher, channel)) === 1);
      same(await Promise.all(texts.map((t) => publisher.publish(channel, t))), texts.map(() => 1));
      await until(() => heard.length >= texts.length);
      same(heard.splice(0), texts);
      spelling.close(publisher);
    }
  },
};

async function run(kind, title, test) {
  try {
    const r = await connect(kind, port, 1);
    await test(r, `${name}:${kind}:${title}`);
    spelling.close(r);
    console.log(`ok npm ${name}, ${kind}: ${title}`);
  } catch (e) {
    console.log(`${e.stack}\nnot ok npm ${name}, ${kind}: ${title}`);
  }
}

async function uses() {
  for (const kind of ['single', 'cluster']) {
    for (const [title, test] of Object.entries(tests)) await run(kind, title, test);
  }
  await run('cluster', 'topology', (r) => same(spelling.masters(r), 3));
}

async function writes() {
  const r = await connect('single', port, 0);
  const failed = (e) => `error ${e.message}`;
  for (let first = 0; first < 1000000 && !fs.existsSync(last) && fs.existsSync(path.dirname(last)); first += 5) {
    const lines = await Promise.all(range(5).map((k) => first + k).flatMap((i) => [
      r.set(`${name}:${i}`, `${i}`).then((ok) => (ok === 'OK' ? `set ${i}` : `error ${ok}`), failed),
      r.incr(`{count}${name}`).then((sum) => `incr ${sum}`, failed),
    ]));
    console.log(lines.join('\n'));
  }
}

({ uses, writes })[mode]().then(() => process.stdout.write('', () => process.exit(0)));
