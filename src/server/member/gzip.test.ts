import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { prefixed, type RawClient, requestFields } from "../../shared/grpc/testing/raw-client.ts";
import { TestServer } from "../../shared/grpc/testing/test-server.ts";
import { gunzip } from "../../shared/node/gunzip.ts";

const LIMIT = 1_000;
const zipped = (text: string): Uint8Array => prefixed(gzipSync(text), 1);

function open(server: TestServer, method: string, encoding = "gzip"): RawClient {
  const client = server.connect();
  client.send(client.script.headers(1, requestFields(`/t.T/${method}`, [["grpc-encoding", encoding]])));
  return client;
}

test("the size limit applies to the decompressed message, and invalid data fails only its call", () => {
  const server = new TestServer({}, LIMIT, { gunzip });
  const full = "x".repeat(LIMIT);
  const cases = [
    [zipped(full), 0, [full]],
    [zipped(""), 0, [""]],
    [prefixed("plain"), 0, ["plain"]],
    [zipped(`${full}x`), 8, []],
    [prefixed(Buffer.concat([gzipSync(full), gzipSync("x")]), 1), 8, []],
    [prefixed("not gzip", 1), 13, []],
    [prefixed(gzipSync(full).subarray(0, -1), 1), 13, []],
    [Buffer.concat([zipped("a"), zipped("b")]), 12, []],
  ] as const;
  for (const [body, status, texts] of cases) {
    const client = open(server, "Echo");
    client.send(client.script.data(1, body.subarray(0, 7), false), client.script.data(1, body.subarray(7), true));
    server.clock.runImmediates();
    assert.deepEqual([client.response(1).status, client.response(1).texts, client.goAways], [status, texts, []]);
  }
  const client = open(server, "Echo", "snappy");
  client.send(client.script.data(1, zipped("a"), true));
  assert.equal(client.response(1).headers[0]?.get("grpc-accept-encoding"), "identity,gzip");
});

test("a paused stream decompresses no messages, and after resume() it delivers all messages in order and then ends", () => {
  let inflated = 0;
  const server = new TestServer({}, LIMIT, {
    gunzip: (bytes, limit) => {
      inflated += 1;
      return gunzip(bytes, limit);
    },
  });
  const client = open(server, "Bidi");
  const bidi = server.bidis[0] ?? assert.fail();
  bidi.call.pause();
  client.send(client.script.data(1, Buffer.concat([zipped("a"), prefixed("b"), zipped("c")]), true));
  server.clock.runImmediates();
  assert.deepEqual([inflated, bidi.isEnded], [0, false]);
  bidi.call.resume();
  server.clock.runImmediates();
  assert.deepEqual([bidi.messages, bidi.isEnded], [["a", "b", "c"], true]);
});
