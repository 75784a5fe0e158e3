/** Helpers for tests that call an HDFS or S3 storage directly. */
import { once } from "node:events";
import { createServer, type RequestListener } from "node:http";
import type { TestContext } from "node:test";
import type { FileStorage } from "../../../src/backends/files/index.ts";
import { freePort } from "../../support/ports.ts";

export const MIB: number = 2 ** 20;

/** Options for storages that must not time out on a loaded machine. */
export const LONG_TIMEOUTS = { connectTimeoutMs: 60_000, requestTimeoutMs: 180_000 };

export async function* chunked(contents: Buffer | string, chunkBytes: number = MIB): AsyncGenerator<Uint8Array> {
  const bytes = typeof contents === "string" ? Buffer.from(contents) : contents;
  for (let offset = 0; offset < bytes.length; offset += chunkBytes) yield bytes.subarray(offset, offset + chunkBytes);
}

export async function namesIn(storage: FileStorage, folder: string): Promise<string[]> {
  const names: string[] = [];
  for await (const { name } of storage.list(folder)) names.push(name);
  return names.sort();
}

/** Starts an HTTP server on loopback for the duration of the test, and returns its URL. */
export async function mockServer(t: TestContext, listener: RequestListener): Promise<string> {
  const port = await freePort();
  const server = createServer(listener);
  await once(server.listen(port, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return `http://127.0.0.1:${port}`;
}
