import assert from "node:assert/strict";
import { test } from "node:test";
import { entries } from "./pages.ts";

/** Reads the keys a to f in pages of three. Returns the requests as `key@revision`. */
async function requestsOf(): Promise<string[]> {
  const requests: string[] = [];
  const range = async ({ key, rangeEnd, revision, limit }) => {
    requests.push(`${key}@${revision}`);
    const keys = rangeEnd === "" ? [] : "abcdef".split("").filter((other) => other >= key);
    const kvs = keys.slice(0, limit).map((found) => ({ key: found, value: "" }));
    return { kvs, more: keys.length > limit, header: { revision: 7 + requests.length } };
  };
  await Array.fromAsync(entries({ range }, { key: "a", rangeEnd: "z" }, {}, { pageSize: 3 }));
  return requests;
}

test("a consumer sends one request per page", async () => {
  assert.deepEqual(await requestsOf(), ["a@0", "c\0@8"]);
});
