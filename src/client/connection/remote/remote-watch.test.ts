/** Events that overtake others. `watches.test.ts` covers the ordered delivery. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { storeErrors } from "../errors.ts";
import { Freshness } from "./freshness.ts";
import { RemoteWatch } from "./remote-watch.ts";

/** The history: `a` is put, deleted and put again, and `b` is put and deleted. */
const EVENTS = ["put a", "put b", "delete a", "delete b", "put a"].map((text, at) => {
  const [type, key] = text.split(" ");
  const kv = { key, value: "", createRevision: 0, modRevision: at + 1, version: 0, lease: 0n };
  return { type, kv, prevKv: null };
});

/** Returns the revisions that a watch delivers, if those in `early` precede the whole history. */
async function delivered(dropsOvertaken: boolean, early: readonly number[]): Promise<number[]> {
  const request = { key: "a", rangeEnd: "c", startRevision: 1, prevKv: false, without: [], progress: false };
  const ignore = () => undefined;
  const ports = { freshness: new Freshness(), bufferBytes: 1e6, onDrained: ignore, onStopped: ignore, onEnd: ignore };
  const watch = new RemoteWatch({ ...request, dropsOvertaken }, { ...ports, requestProgress: () => false });
  for (const revision of early) watch.addEarly(EVENTS[revision - 1]);
  for (const event of EVENTS) watch.addEvents(event.kv.modRevision, [event]);
  const closed = storeErrors.closed("watch");
  watch.end(closed, closed);
  const revisions = [];
  await assert.rejects(async () => {
    for await (const { events } of watch) revisions.push(...events.map(({ kv }) => kv.modRevision));
  }, closed);
  return revisions;
}

test("each event comes once, whichever come early", async () => {
  assert.deepEqual(await delivered(false, [5, 4, 1, 5]), [5, 4, 1, 2, 3]);
});

test("with dropsOvertaken, no event follows a later one of its key, and no other is dropped", async () => {
  assert.deepEqual(await delivered(true, [5]), [5, 2, 4]);
  assert.deepEqual(await delivered(true, [5, 3, 4, 2]), [5, 4]);
  assert.deepEqual(await delivered(true, [1, 3]), [1, 3, 2, 4, 5]);
  assert.deepEqual(await delivered(true, []), [1, 2, 3, 4, 5]);
});
