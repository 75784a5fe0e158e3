/** A shop's process: an embedded site that links to a PostgreSQL hub, and performs the calls that its parent sends. */
import { connect } from "../../../src/backends/postgres/index.ts";
import { start } from "../../../src/index.ts";
import { replica } from "../../../src/integrations/merging/index.ts";

const [dataDir, hubUrl] = process.argv.slice(2);
const q = await start({ dataDir });
const shop = replica(q, "retail");
const link = shop.sync(() => connect(hubUrl));
const [prices, sold] = [shop.map("prices"), shop.counter("sold")];

const calls = {
  put: (key, value) => prices.put(key, value),
  add: (amount) => sold.add(amount),
  read: async (key) => [(await prices.get(key)).values, Number(await sold.get())],
  caughtUp: () => link.caughtUp({ timeoutMs: 120_000 }),
  error: () => link.error?.message ?? null,
  close: () => q.close(),
};

const perform = async ([name, ...args]) => process.send({ result: await calls[name](...args) });
process.on("message", (message) => void perform(message));
process.send({});
