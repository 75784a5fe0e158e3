/** One embedded store for a test file, and a caller of the task API. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { start } from "../../../src/index.ts";
import { taskApi } from "../../../src/integrations/http/index.ts";
import { listen } from "../dashboard/mounted.ts";

export const TOKEN = "a-token-for-the-tests";
export const HEADERS = { authorization: `Bearer ${TOKEN}`, "content-type": "application/json" };

export const directory = mkdtempSync(join(tmpdir(), "quorate-api-"));
export const q = await start({ dataDir: join(directory, "data"), sessionTtlMs: 120_000 });
after(async () => {
  await q.close();
  rmSync(directory, { recursive: true });
});

let names = 0;
export const idle = (options = {}) => q.tasks.type(`type-${++names}`, options);

export function working(handler, options = {}, name = `type-${++names}`) {
  const type = q.tasks.define(name, handler, options);
  type.start({ concurrency: 4 }).on("failed", () => undefined);
  return type;
}

/** Paths are relative to the type. A body that is a string, bytes or a stream is sent as it is. */
export function callerOf(base, name, send = fetch) {
  const url = `${base}/tasks/${encodeURIComponent(name)}/`;
  const open = (path, { headers, ...init } = {}) =>
    send(new Request(url + path, { ...init, duplex: "half", headers: { ...HEADERS, ...headers } }));
  const call = async (method, path, body, headers) => {
    const isRaw = typeof body === "string" || body instanceof Uint8Array || body instanceof ReadableStream;
    const response = await open(path, { method, headers, body: isRaw ? body : JSON.stringify(body) });
    return { status: response.status, ...(await response.json()) };
  };
  return {
    url,
    open,
    get: (path, headers) => call("GET", path, undefined, headers),
    put: (path, body = {}, headers) => call("PUT", path, body, headers),
    post: (path, body, headers) => call("POST", path, body, headers),
    outcome: (id) => call("GET", `${id}?waitMs=50000`),
  };
}

export async function serve(t, type, options = {}) {
  const api = taskApi({ types: [type], authorize: TOKEN, ...options });
  t.after(() => api.close());
  const origin = await listen(t, api);
  return { api, origin, ...callerOf(origin, type.name) };
}

export function refused(reply, status, pattern) {
  assert.equal(reply.status, status, JSON.stringify(reply));
  assert.match(`${reply.error.code}: ${reply.error.message}`, pattern);
}

/** Yields the events of a response, and `null` for each heartbeat. */
export async function* eventsOf(response) {
  let rest = "";
  for await (const text of response.body.pipeThrough(new TextDecoderStream())) {
    const blocks = (rest + text).split("\n\n");
    rest = blocks.pop();
    for (const block of blocks) {
      const { id, data } = Object.fromEntries(block.split("\n").map((line) => line.split(/: (.*)/s)));
      yield data === undefined ? null : { id, ...JSON.parse(data) };
    }
  }
}

export const allEvents = async (response) => (await Array.fromAsync(eventsOf(response))).filter(Boolean);
