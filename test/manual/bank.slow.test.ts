// Needs its own process: it mostly waits for the bank, which would delay a group.
import assert from "node:assert/strict";
import { test } from "node:test";
import { operate } from "../../examples/bank/app/accounts.ts";
import { LIMIT, startBank } from "./system-run.ts";

test("the bank books each transfer once while an instance, the leader and a store are killed", LIMIT, async (t) => {
  const output = await startBank(t, ["--faults", "--only", "kill", "--seconds", "0"]).exited(0);
  assert.match(output, /Longest pause:\n +kill instance .*\n +kill member .*\n +kill store /);
  assert.match(output, /The total is exact: 120000/);
  assert.match(output, /booked once: [1-9]\d* by 2PC, [1-9]\d* by 3PC/);
});

test("a service refuses the statements of a partition's former owner", async () => {
  const values = new Map<string, unknown>();
  const ledger = {
    get: async (key: string) => values.get(key),
    put: async (key: string, value: unknown) => values.set(key, value),
  };
  const call = { path: "statements", transaction: "t", key: "k", signal: new AbortController().signal };
  const write = (partition: number, fence: string, account: string) =>
    operate("east", ledger, { ...call, body: { partition, fence, accounts: [account] } });
  await write(0, "10", "ada");
  await assert.rejects(write(0, "9", "ben"), /later owner/);
  await write(0, "10", "cleo");
  await write(1, "9", "dan");
  assert.deepEqual(
    ["ada", "ben", "cleo", "dan"].filter((name) => values.has(`statement/${name}`)),
    ["ada", "cleo", "dan"],
  );
});
