/** A long job marks its failures with a checkpoint, which is not the application's. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { endpoint, serve } from "./handler-fixture.ts";

const http = { callback: { url: "http://127.0.0.1/tasks/unused", timeoutMs: 3_600_000 } };
const RETRIES = {
  "retry()": (_type, handle) => handle.retry(),
  "retry({ keepCheckpoint: true })": (_type, handle) => handle.retry({ keepCheckpoint: true }),
  "retryFailed()": (type) => type.retryFailed(),
};

for (const [name, retry] of Object.entries(RETRIES)) {
  test(`${name} sends a failed long job again`, async (t) => {
    const responses = [
      [422, "refused"],
      [200, { result: { rows: 3 } }],
    ];
    const { url } = await endpoint(t, () => responses.shift());
    const { type } = serve(t, url, { http });
    const handle = await type.submit(null);
    await assert.rejects(handle.result(), /422/);
    assert.ok(await retry(type, handle));
    assert.deepEqual(await handle.result(), { rows: 3 });
  });
}
