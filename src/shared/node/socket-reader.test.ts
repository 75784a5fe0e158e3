import assert from "node:assert/strict";
import { once } from "node:events";
import net from "node:net";
import { type TestContext, test } from "node:test";
import { readSocket } from "./socket-reader.ts";

async function pair(t: TestContext): Promise<{ writer: net.Socket; reader: net.Socket }> {
  const server = net.createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const writer = net.connect({ port: (server.address() as net.AddressInfo).port, host: "127.0.0.1", noDelay: true });
  const [reader] = (await once(server, "connection")) as [net.Socket];
  t.after(() => {
    writer.destroy();
    reader.destroy();
    server.close();
  });
  return { writer, reader };
}

test("readSocket() first delivers the bytes that Node had buffered, then bypasses the stream layer, and never overwrites a delivered chunk", async (t) => {
  const { writer, reader } = await pair(t);
  const sizes = [5, ...Array.from({ length: 60 }, (_, n) => 1 + ((n * 97) % 1_200)), 3 << 20, 1];
  const pieces = sizes.map((size, n) => Buffer.alloc(size, n));
  const expected = Buffer.concat(pieces);
  const writeNext = (): void => {
    const piece = pieces.shift();
    if (piece === undefined) writer.end();
    else writer.write(piece);
  };
  writeNext();
  await once(reader, "readable");
  const chunks: Uint8Array[] = [];
  let streamedBytes = 0;
  readSocket(reader, (chunk) => {
    chunks.push(chunk);
    writeNext();
  });
  reader.on("data", (chunk) => (streamedBytes += chunk.length));
  await once(reader, "end");
  assert.ok(Buffer.concat(chunks).equals(expected));
  assert.equal(streamedBytes, 5);
});

test("a handler that pauses the socket receives no data until it resumes the socket", async (t) => {
  const { writer, reader } = await pair(t);
  const bytes = { paused: 0, flowing: 0 };
  readSocket(reader, (chunk) => {
    bytes[reader.isPaused() ? "paused" : "flowing"] += chunk.length;
    reader.pause();
    setImmediate(() => reader.resume());
  });
  writer.end(Buffer.alloc(4 << 20));
  await once(reader, "end");
  assert.deepEqual(bytes, { paused: 0, flowing: 4 << 20 });
});
