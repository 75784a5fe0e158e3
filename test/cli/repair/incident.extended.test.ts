/** Repairs 200 of 500 orders with the commands of docs/workflows/repair.md. */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createConnection, createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { pipeline } from "node:stream";
import { test } from "node:test";
import { connect } from "../../../src/backends/postgres/index.ts";
import { prefixEnd, rangeRequest } from "../../../src/client/kv/requests.ts";
import { OLD, oldCodec } from "../../data/encryption/sample-keys.ts";
import { startDashboard } from "../../integrations/dashboard/fixture.ts";
import { blocksIn, read, root } from "../../manual/page.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { CENTS, defineOrders } from "./orders.ts";

const JQ = { name: "jq", package: "jq", probe: ["jq", "--version"] };
const [PAUSE, COUNT, SELECT, DRY_RUN, REWIND, RESUME, OTHERS] = blocksIn(read("docs/workflows/repair.md")).flatMap(
  ({ language, text }, at, all) =>
    language === "sh" ? [{ script: text, output: all[at + 1]?.language === "text" ? all[at + 1].text : null }] : [],
);

/** A tenth of the wrong quotes are too large for a timeline, and one is stored in chunks. */
const ORDERS = Array.from({ length: 500 }, (_, n) => ({
  id: `o-${String(n).padStart(3, "0")}`,
  input: { lineCount: n === 50 ? 60_000 : n % 50 < 5 ? 200 : 2, quantity: n % 5 < 2 ? 3 : 1 },
}));
const WRONG = ORDERS.filter(({ input }) => input.quantity > 1);
const WRONG_IDS = WRONG.map(({ id }) => id);
const priceOf = ({ lineCount, quantity }) => lineCount * quantity * CENTS;

/** A command whose requests pass through this process cannot finish before the test has seen its first line. */
async function relayTo(t, endpoint) {
  const url = new URL(endpoint);
  const target = { host: url.hostname, port: Number(url.port), noDelay: true };
  const server = createServer({ noDelay: true }, (client) =>
    pipeline(client, createConnection(target), client, () => {}),
  );
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close());
  url.port = server.address().port;
  return url.href.replace(/\/$/, "");
}

async function openShell(t, endpoint) {
  const cwd = mkdtempSync(join(tmpdir(), "quorate-repair-"));
  t.after(() => rmSync(cwd, { recursive: true }));
  const base = {
    PATH: [join(root, "bin"), dirname(process.execPath), process.env.PATH].join(":"),
    QUORATE_ENDPOINTS: await relayTo(t, endpoint),
    QUORATE_COMMAND_TIMEOUT: "60s",
    QUORATE_DIAL_TIMEOUT: "60s",
  };
  const run = async ({ script, output }, { env, stopWith, code = 0 } = {}) => {
    const child = spawn("bash", ["-ec", stopWith ? `exec ${script}` : script], {
      cwd,
      env: { ...base, ...env },
      stdio: ["ignore", "pipe", "pipe"],
    });
    const seen = { stdout: "", stderr: "" };
    for (const name of ["stdout", "stderr"]) child[name].on("data", (data) => (seen[name] += data));
    if (stopWith) child.stdout.once("data", () => child.kill(stopWith));
    assert.deepEqual(await once(child, "close"), stopWith ? [null, stopWith] : [code, null], script + seen.stderr);
    if (output !== null) assert.equal(seen.stdout.trimStart(), output);
    return seen;
  };
  return { run, linesOf: (file) => readFileSync(join(cwd, file), "utf8").trim().split("\n") };
}

/** Returns the revisions of the keys that name one of the orders. */
async function revisionsOf(q, orders) {
  const ids = new Set(orders.map(({ id }) => id));
  const { kvs } = await q.store.range(rangeRequest("task/", { rangeEnd: prefixEnd("task/"), keysOnly: true }));
  const own = kvs.filter(({ key }) => ids.has(/o-\d{3}/.exec(key)?.[0]));
  assert.ok(own.length > 4 * ids.size);
  return own.map(({ key, modRevision }) => `${key} ${modRevision}`);
}

async function repair(t, q, endpoint, codec) {
  const { run, linesOf } = await openShell(t, endpoint);
  const env = codec && { QUORATE_ENCRYPTION_KEYS: JSON.stringify([OLD]) };
  const { type, shop, suspended } = defineOrders(q, "order", { codec });
  const send = (orders, name, valueOf = () => true) =>
    Promise.all(orders.map(({ id, input }) => type.handle(id).send(name, valueOf(input))));
  const approveQuoted = (orders) => send(orders, "approval", ({ lineCount }) => lineCount * CENTS);
  const healthy = ORDERS.filter((order) => !WRONG.includes(order));

  const faulty = type.start({ concurrency: 32 });
  await type.submitAll(ORDERS);
  await approveQuoted(WRONG.filter((_, n) => n % 4 === 0));
  await suspended(500);
  await run(PAUSE);
  await faulty.drain();
  await approveQuoted(WRONG.filter((_, n) => n % 4 === 1));
  Object.assign(shop, { isFixed: true, replays: [], reserved: [], asked: [] });

  const [all, untouched] = [await revisionsOf(q, ORDERS), await revisionsOf(q, healthy)];
  await run(COUNT);
  if (codec) assert.match((await run({ ...SELECT, output: "" }, { code: 1 })).stderr, /--encryption-keys-file/);
  await run(SELECT, { env });
  assert.deepEqual(linesOf("wrong.txt"), WRONG_IDS);
  await run(DRY_RUN);
  assert.equal(linesOf("plan.txt").length, 200);
  assert.deepEqual(await revisionsOf(q, ORDERS), all, "a read or the dry run has written");

  await using _fixed = type.start({ concurrency: 32 });
  await run(REWIND, { stopWith: "SIGKILL" });
  assert.match((await run(REWIND, { stopWith: "SIGINT" })).stderr, /stopped by SIGINT .* \d+ duplicate/);
  const { stderr } = await run(REWIND);
  const [, duplicates, rewound] = /^(\d+) duplicate, (\d+) rewound$/m.exec(stderr) ?? assert.fail(stderr);
  assert.equal(Number(duplicates) + Number(rewound), 200);

  // An approval that had survived would now lead to a charge.
  await send(WRONG, "packed");
  await run(RESUME);
  await suspended(500);
  assert.match((await run(REWIND)).stderr, /^200 duplicate$/m);
  await run({ ...SELECT, output: "0\n" }, { env });
  assert.deepEqual([shop.charges.size, shop.reserved], [0, []]);
  assert.deepEqual([shop.asked.length, new Set(shop.asked)], [200, new Set(WRONG_IDS)]);
  assert.deepEqual(new Set(shop.replays), new Set(WRONG_IDS));
  assert.deepEqual(await revisionsOf(q, healthy), untouched);
  for (const { id, input } of WRONG) assert.equal(await type.handle(id).published("total"), priceOf(input));

  await send(healthy, "packed");
  await send(ORDERS, "approval", priceOf);
  await Promise.all(ORDERS.map(({ id }) => type.handle(id).result()));
  const expected = ORDERS.map(({ id, input }) => [id, { total: priceOf(input), approved: priceOf(input) }]);
  assert.deepEqual(shop.charges, new Map(expected));

  await type.submit(ORDERS[5].input, { id: "late", key: "acme" });
  await suspended(1);
  await type.pause();
  assert.match(
    (await run(OTHERS)).stdout,
    /late.*acme.*late\twoken\nlate\twould be rewound.*1 cancelled\n0 purged\n$/s,
  );
}

test("the incident is repaired on a member", { skip: missing(JQ), timeout: 600_000 }, async (t) => {
  await using member = await startDashboard();
  await repair(t, member.q, member.endpoints[0]);
});

test("the incident is repaired on PostgreSQL with encryption", {
  skip: missing(JQ) || missing(POSTGRES),
  timeout: 600_000,
}, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await using q = await connect(server.connectionString, {
    connectTimeoutMs: 60_000,
    timeoutMs: 60_000,
    sessionTtlMs: 600_000,
  });
  await repair(t, q, server.connectionString, oldCodec);
});
