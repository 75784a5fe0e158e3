/** An application that runs one command per line of input, on the checkout that its argument names. */
import { createServer } from "node:net";
import { createInterface } from "node:readline";
import type { Hold, Quorate } from "../../../src/index.ts";

const load = (path: string) => import(`${process.argv[2]}/src/${path}.ts`);
const ignore = () => undefined;
const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
let q: Quorate;
let lock: { release(): Promise<void> };
let hold: Hold;

const commands = {
  async lock(directory, options) {
    lock = await (await load("shared/node/directory-lock")).lockDirectory(directory, options);
  },
  unlock: () => lock.release(),
  bind: async (path) => {
    await (await load("shared/node/bind")).bind(createServer(), { path });
  },
  async start(dataDir, options) {
    q = await (await load("api/start")).start({ dataDir, logger, ...options });
  },
  put: async (key, value) => {
    await q.kv.put(key, value);
  },
  get: async (key) => (await q.kv.get(key))?.value ?? "absent",
  /** Writes until a write fails, and returns the last acknowledged number. */
  async count(key) {
    for (let n = 0; ; n++) if ((await q.kv.put(key, `${n + 1}`).catch(() => null)) === null) return n;
  },
  async acquire() {
    hold = await q.lock("printer").acquire();
  },
  holds: () => hold.held,
  close: () => q.close(),
};

async function run(line: string): Promise<void> {
  const [id, name, ...args] = JSON.parse(line);
  try {
    console.log(JSON.stringify({ id, value: await commands[name](...args) }));
  } catch (error) {
    console.log(JSON.stringify({ id, error: { code: error.code, message: error.message } }));
  }
}

createInterface({ input: process.stdin }).on("line", (line) => void run(line));
