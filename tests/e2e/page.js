// tests/e2e/page.js - checks the web page of a three-node cluster; run by 350_web_page.sh.
//
//   page.js BROWSER DIRECTORY URL ZONE SECRET KEY PLACE [KEY PLACE ...]
//
// It kills nodes 3, 2 and 1, and starts 1 again. Pictures go to $PICTURES, if that is set.
/* global document, getComputedStyle -- for the functions that run in the browser */
'use strict';
const assert = require('assert');
const {execFileSync} = require('child_process');
const fs = require('fs');
const axe = require('axe-core');
const {Browser} = require('./browser.js');

const [program, directory, url, zone, secret, ...places] = process.argv.slice(2);
const MARKUP = '<img src=x>';
const WIDTHS = [360, 860, 1120];
const ALL_WIDTHS = process.env.KV_TEST_LONG === '1' || process.env.PICTURES;
const requests = [], complaints = [];
const cluster = (...words) => execFileSync('scripts/cluster.sh', words);

async function test(sentence, body) {
  try {
    await body();
    console.log('ok ' + sentence);
  } catch (error) {
    console.log(`${error.message}\nnot ok ${sentence}`);
  }
}

async function open(browser) {
  const tab = await browser.tab();
  tab.on('Network.requestWillBeSent', ({request}) => requests.push(request.url));
  tab.on('Runtime.exceptionThrown', ({exceptionDetails: e}) => complaints.push(e.exception?.description || e.text));
  tab.on('Runtime.consoleAPICalled', ({args}) => complaints.push(args.map(a => a.value).join(' ')));
  // What the security policy refuses is logged; so is a node that is down, which is no fault.
  tab.on('Log.entryAdded', ({entry}) => entry.source === 'network' || complaints.push(entry.text));
  for (const part of ['Network', 'Runtime', 'Log', 'Page']) await tab.send(part + '.enable');
  return tab;
}

// In each width and color scheme, axe-core finds no violation and nothing overflows.
async function looksRight(tab, name, widths = ALL_WIDTHS ? WIDTHS : [360]) {
  const wrong = [], grounds = new Set();
  await tab.run(`window.axe || (() => { ${axe.source} })(); 0`);
  for (const width of widths) {
    for (const scheme of ['light', 'dark']) {
      await tab.shape(width, scheme);
      const violations = await tab.run(async only => {
        // axe-core cannot check the contrast over a table's shadow.
        const plain = document.head.appendChild(document.createElement('style'));
        plain.append('.scroll { background: none }');
        const found = await axe.run({resultTypes: ['violations'], preload: false, ...only});
        plain.remove();
        return found.violations.map(v => `${v.id} at ${v.nodes[0].html}`);
      }, scheme === 'dark' ? {runOnly: ['color-contrast', 'link-in-text-block']} : {}); // Only colours differ.
      const seen = await tab.run(() => ({
        beyond: document.documentElement.scrollWidth - document.documentElement.clientWidth,
        ground: getComputedStyle(document.body).backgroundColor,
        debris: document.body.innerText.match(/.*(NaN|undefined|Infinity|\[object).*/)?.[0],
      }));
      grounds.add(seen.ground);
      for (const what of [...violations, seen.debris, seen.beyond > 0 && `${seen.beyond} px too wide`]) {
        if (what) wrong.push(`${width} px, ${scheme}: ${what}`);
      }
      if (process.env.PICTURES) fs.writeFileSync(`${process.env.PICTURES}/${name}-${width}-${scheme}.png`, await tab.picture());
    }
  }
  assert.deepStrictEqual(wrong, []);
  assert.strictEqual(grounds.size, 2, 'light and dark look the same');
}

async function lookUp(tab, key) {
  await tab.run(() => document.getElementById('key').select());
  await tab.run(() => document.getElementById('key').focus());
  await tab.send('Input.insertText', {text: key});
}

// A real response, enlarged to nine nodes and 256 groups, with markup in each text.
function enlarged(s) {
  const range = n => Array.from({length: n}, (_, i) => i + 1);
  const slow = [{ago_ms: 4000, method: MARKUP, group: 4, us: [90, 41000, 900, 20, 10], trace: '">' + MARKUP}];
  return {...s, worst: 'bad', leaderless: 1, verdict: MARKUP,
    findings: ['bad', 'warn', 'note', 'ok'].map(severity => ({severity, id: '">', what: MARKUP + 'x'.repeat(200), command: MARKUP})),
    nodes: range(9).map(id => ({...s.nodes[0], id, zone: MARKUP, host: id === 2 ? MARKUP : id === 3 ? '::1' : 'kvd.'.repeat(12) + id,
      state: id === 4 ? 'leaving' : 'here', reader: id === 5, answer: id === 9 ? 'old' : 'given', clock_ms: -700 * (id - 1),
      facts: id === 9 ? undefined : {...s.nodes[0].facts, version: MARKUP, full: id === 6, slow}})),
    groups: [0, ...range(255)].map(id => ({id, slots: id ? 64 : 0, leader: id === 70 ? 0 : 1, bytes: 3e7, voters: [1, 2, 9],
      replicas: [1, 2, 5].map(node => ({node, behind: node === 2 && id % 100 === 1 ? 18240 : 0, damaged: node === 2 && id === 44}))})),
    moves: ['', MARKUP].map((why, i) => ({group: i + 3, state: why ? 'stuck' : 'copying', why, from: [4], to: [7], bytes: 3e7, copied: 2e7, age_ms: 9000}))};
}

async function whole(tab) {
  await test('three nodes: it can lose one more, and each group has a leader', async () => {
    await tab.sees('#verdict', /can lose 1 more node/);
    await tab.sees('#grid', /^(?!.*(down|waits))(.*?leads){9}/);
  });
  await test('it shows the rates and latencies of current requests', async () => {
    await tab.sees('#nodes', /\d [µm]?s \/ [\d>]/);
    await tab.sees('#bars', /write: [\d.]+ [µm]?s/);
    await tab.sees('#nodes tr:nth-child(2) td:nth-child(4)', /^[1-9]/);
  });
  await test('it finds keys where kvctl does, and sends none of them', async () => {
    for (let i = 0; i < places.length; i += 2) {
      await lookUp(tab, places[i]);
      await tab.sees('#place', new RegExp(`^${places[i + 1]}, led by node \\d, also on \\d, \\d$`));
    }
    assert.deepStrictEqual(requests.filter(r => r.includes('?') && !/\/v1\/slot\?n=\d+$/.test(r)), []);
  });
  await test('a zone named like markup stays text', async () => {
    assert.strictEqual(await tab.sees('#nodes tr:nth-child(2) td:last-child', /./), zone);
    assert.strictEqual(await tab.run(() => document.images.length), 0);
  });
  await test('it looks right in three widths, light and dark', () => looksRight(tab, 'good', WIDTHS));
}

async function large(browser) {
  const tab = await open(browser), body = Buffer.from(JSON.stringify(enlarged(await (await fetch(url + 'v1/cluster')).json())));
  tab.on('Fetch.requestPaused', ({requestId}) =>
    tab.send('Fetch.fulfillRequest', {requestId, responseCode: 200, body: body.toString('base64')}).catch(() => {}));
  await tab.send('Fetch.enable', {patterns: [{urlPattern: '*/v1/cluster'}]});
  await tab.send('Page.navigate', {url});
  await tab.sees('#gridnote', /^5 of 256 groups have problems/);
  await tab.sees('#grid', /^Nodeg70g1g44/);
  await tab.sees('#moves', /stuck: <img/);
  assert.strictEqual(await tab.run(() => document.images.length), 0);
  await looksRight(tab, 'large', [360]);
  if (process.env.PICTURES) await looksRight(tab, 'large', [1120]);
  await tab.send('Page.close');
}

async function login(browser) {
  const tab = await open(browser), asked = [];
  tab.on('Fetch.requestPaused', ({requestId}) => tab.send('Fetch.continueRequest', {requestId}).catch(() => {}));
  tab.on('Fetch.authRequired', ({requestId, authChallenge}) => {
    asked.push(authChallenge.realm);
    tab.send('Fetch.continueWithAuth', {requestId, authChallengeResponse: {response: 'ProvideCredentials', username: 'eye', password: secret}});
  });
  await tab.send('Fetch.enable', {handleAuthRequests: true});
  await tab.send('Page.navigate', {url: url.replace('http:', 'https:')});
  await tab.sees('#nodes', /node 3/);
  assert.deepStrictEqual(asked, ['kvd']);
  await tab.send('Page.close');
}

async function failing(tab) {
  await test('node 3 is killed: verdict, finding, tables and title say so', async () => {
    cluster('kill', '3');
    await tab.sees('#verdict', /1 of 3 nodes is down/);
    await tab.sees('#findings [data-id=node-down]', /node 3/);
    await tab.sees('#nodes tr:nth-child(4) th', /^node 3 down$/);
    await tab.sees('#grid tr:nth-child(4)', /^node 3(down){9}$/);
    await tab.sees('title', /^\S kvd$/);
  });
  await test('that looks right, too', () => looksRight(tab, 'down'));
  await test('node 2 is killed: no group can write', async () => {
    cluster('kill', '2');
    await tab.sees('#verdict.bad', /Node 1 cannot reach a majority/);
    await tab.sees('#place', /without a leader/);
    await tab.sees('#effects:not([hidden])', /^\d consequences.*no leader.*node 3 is/);
    await tab.sees('#findings', /^(?!.*(no leader|node 3 is)).*cut off from the majority/);
  });
  await test('no node responds: the page reports that and the age of its data', async () => {
    cluster('kill', '1');
    await tab.sees('#verdict.bad', /Node 1 is not responding/);
    await tab.sees('#others:not([hidden])', /last report, from .*Try another node: node 2, node 3$/);
  });
  await test('and that looks right', () => looksRight(tab, 'silent'));
  await test('the node is back: the page resumes by itself', async () => {
    cluster('start', '1');
    await tab.sees('#verdict', /cannot reach a majority/);
    await tab.sees('#others[hidden]', /./);
  });
}

async function main() {
  // The browser does not trust the cluster's CA.
  const browser = new Browser(program, directory, ['--ignore-certificate-errors']);
  try {
    const tab = await open(browser);
    await tab.send('Page.navigate', {url});
    await whole(tab);
    await test('256 groups, moves and markup in every text: it shows what matters, as text', () => large(browser));
    await test('over TLS it asks for a login, once', () => login(browser));
    await tab.send('Page.bringToFront');
    await failing(tab);
    await test('no request has left the node', () => {
      assert.ok(requests.length > 5);
      assert.deepStrictEqual(requests.filter(r => !r.startsWith('data:') && new URL(r).host !== new URL(url).host), []);
    });
    await test('the console is empty: no error, nothing against the policy', () => assert.deepStrictEqual(complaints, []));
    await test('the policy refuses a script that is not the page\'s own', async () => {
      await tab.run(() => document.body.append(Object.assign(document.createElement('script'), {textContent: 'window.ran = 1'}))).catch(() => {});
      assert.strictEqual(await tab.run('window.ran'), undefined);
    });
  } finally {
    await browser.close();
  }
}

main().catch(error => {
  console.log(error.stack);
  process.exit(1);
});
