import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { TestServer } from "../testing/test-server.ts";

test("sent messages are garbage-collected even if the stream's queue never empties", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const server = new TestServer();
  const client = server.connect();
  client.send(client.script.call(1, "/t.T/Stream", ""));
  const sent: WeakRef<Uint8Array>[] = [];
  const write = (): void => {
    const message = new Uint8Array(10_000);
    sent.push(new WeakRef(message));
    server.streams[0]?.call.write(message);
  };
  for (let n = 0; n < 10; n++) write();
  for (let n = 0; n < 500; n++) {
    write();
    client.allow(0, 10_005);
    client.allow(1, 10_005);
    // Discard the body that the test client has accumulated; only the server's memory is under test.
    client.response(1).body = new Uint8Array(0);
  }
  await new Promise((resolve) => setImmediate(resolve));
  collect();
  const retained = sent.filter((message) => message.deref() !== undefined).length;
  assert.ok(retained < 20, `${retained} of ${sent.length} messages are retained`);
});
