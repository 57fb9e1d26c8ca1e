// tests/e2e/browser.js - a headless Chromium, driven by its DevTools protocol over a pipe.
'use strict';
const {spawn} = require('child_process');

const PATIENCE_MS = 60000;

class Browser {
  constructor(program, directory, flags) {
    this.child = spawn(program, ['--headless', '--no-sandbox', '--disable-gpu', '--remote-debugging-pipe',
      '--disable-background-networking', '--no-first-run', '--hide-scrollbars', '--no-proxy-server', `--user-data-dir=${directory}`,
      ...flags, 'about:blank'], {stdio: ['ignore', 'ignore', 'ignore', 'pipe', 'pipe']});
    this.calls = new Map();
    this.listeners = [];
    this.lastId = 0;
    this.ended = new Promise(resolve => this.child.on('exit', resolve));
    this.ended.then(() => this.calls.forEach(call => call.reject(new Error('the browser has exited'))));
    let rest = '';
    this.child.stdio[4].setEncoding('utf8').on('data', text => {
      const messages = (rest + text).split('\0');
      rest = messages.pop();
      messages.forEach(message => this.take(JSON.parse(message)));
    });
  }

  take(message) {
    const call = this.calls.get(message.id);
    this.calls.delete(message.id);
    if (!call) this.listeners.forEach(listener => listener(message));
    else if (message.error) call.reject(new Error(message.error.message));
    else call.resolve(message.result);
  }

  send(method, params = {}, sessionId = undefined) {
    const id = ++this.lastId;
    this.child.stdio[3].write(JSON.stringify({id, method, params, sessionId}) + '\0');
    return new Promise((resolve, reject) => this.calls.set(id, {resolve, reject}));
  }

  async tab() {
    const {targetId} = await this.send('Target.createTarget', {url: 'about:blank'});
    const {sessionId} = await this.send('Target.attachToTarget', {targetId, flatten: true});
    return new Tab(this, sessionId);
  }

  async close() {
    await this.send('Browser.close').catch(() => {});
    await this.ended;
  }
}

class Tab {
  constructor(browser, session) {
    this.browser = browser;
    this.session = session;
  }

  send(method, params) {
    return this.browser.send(method, params, this.session);
  }

  on(method, listener) {
    this.browser.listeners.push(m => m.sessionId === this.session && m.method === method && listener(m.params));
  }

  // The value of a function, or of source text, in the page.
  async run(code, ...args) {
    const expression = typeof code === 'function' ? `(${code})(...${JSON.stringify(args)})` : code;
    const {result, exceptionDetails} = await this.send('Runtime.evaluate', {expression, awaitPromise: true, returnByValue: true});
    if (exceptionDetails) throw new Error(result.description);
    return result.value;
  }

  // Waits until the text of the first such element matches.
  async sees(selector, pattern) {
    for (const end = Date.now() + PATIENCE_MS; ;) {
    /* global document */
      const text = await this.run(s => document.querySelector(s)?.textContent, selector).catch(() => undefined);
      if (text !== undefined && pattern.test(text)) return text;
      if (Date.now() > end) throw new Error(`${selector} says "${text}", not ${pattern}`);
      await new Promise(resolve => setTimeout(resolve, 100));
    }
  }

  async shape(width, scheme) {
    await this.send('Emulation.setDeviceMetricsOverride', {width, height: 800, deviceScaleFactor: 1, mobile: false});
    await this.send('Emulation.setEmulatedMedia', {features: [{name: 'prefers-color-scheme', value: scheme}]});
  }

  // A PNG of the whole page.
  async picture() {
    const {cssContentSize: {width, height}} = await this.send('Page.getLayoutMetrics');
    const {data} = await this.send('Page.captureScreenshot', {captureBeyondViewport: true, clip: {x: 0, y: 0, width, height, scale: 1}});
    return Buffer.from(data, 'base64');
  }
}

module.exports = {Browser};
