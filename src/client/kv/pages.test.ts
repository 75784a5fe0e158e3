import assert from "node:assert/strict";
import { test } from "node:test";
import { entries } from "./pages.ts";

/** Reads the keys a to f in pages of three, taking `msPerEntry` for each. Returns the requests as `key@revision`. */
async function requestsOf(msPerEntry: number): Promise<string[]> {
  let now = 0;
  const requests: string[] = [];
  const range = async ({ key, rangeEnd, revision, limit }) => {
    requests.push(`${key}@${revision}`);
    const keys = rangeEnd === "" ? [] : "abcdef".split("").filter((other) => other >= key);
    const kvs = keys.slice(0, limit).map((found) => ({ key: found, value: "" }));
    return { kvs, more: keys.length > limit, header: { revision: 7 + requests.length } };
  };
  const store = { clock: { now: () => now }, range };
  for await (const _ of entries(store, { key: "a", rangeEnd: "z" }, {}, { pageSize: 3 })) now += msPerEntry;
  return requests;
}

test("a slow consumer of a range keeps its revision from expiring, until it has the last page", async () => {
  assert.deepEqual(await requestsOf(15_000), ["a@0", "b@8", "c\0@8"]);
});

test("a fast consumer sends one request per page", async () => {
  assert.deepEqual(await requestsOf(1_000), ["a@0", "c\0@8"]);
});
