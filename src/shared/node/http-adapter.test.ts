/** What the dashboard and the task API both rely on. Their own tests cover limits, streams and frameworks. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { serveFetch, serveNode } from "./http-adapter.ts";

const replyOf = (body, status = 200) => ({ status, headers: {}, body });

async function sendTo(t, listener, options = {}) {
  const server = createServer(listener);
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return request({ host: "127.0.0.1", port: server.address().port, agent: false, ...options });
}

test("a request whose caller has already left is aborted", async (t) => {
  const aborted = Promise.withResolvers();
  const sent = await sendTo(t, (incoming, response) => {
    const respond = async ({ signal }) => (aborted.resolve(signal.aborted), replyOf(""));
    response.once("close", () => serveNode(incoming, response, respond));
    sent.destroy();
  });
  sent.on("error", () => undefined).end();
  assert.equal(await aborted.promise, true);
});

test("a header that middleware has set to any text does not hide the others", async (t) => {
  const sent = await sendTo(t, (incoming, response) => {
    incoming.headers["x-user"] = "李";
    serveNode(incoming, response, async ({ header }) => replyOf(`${header("x-user")} ${header("connection")}`));
  });
  assert.equal(await text((await once(sent.end(), "response"))[0]), "李 close");
});

test("a refusal arrives at once, and ends only after the upload", async (t) => {
  let served;
  const refuse = (incoming, response) => serveNode(incoming, (served = response), async () => replyOf("no", 413));
  const sent = await sendTo(t, refuse, { method: "POST", headers: { "content-length": 2 } });
  sent.write("a");
  const [response] = await once(sent, "response");
  assert.deepEqual([response.statusCode, served.writableEnded], [413, false]);
  sent.end("b");
  await once(served, "finish");
});

test("a Fetch body that is read in part is not cancelled", async (t) => {
  const cancel = t.mock.fn();
  const body = new ReadableStream({ pull: (controller) => controller.enqueue(Buffer.from("a")), cancel });
  const sent = new Request("http://localhost/", { method: "POST", body, duplex: "half" });
  const response = await serveFetch(sent, async (served) => {
    for await (const chunk of served.body().chunks) return replyOf(String(chunk));
  });
  assert.deepEqual([await response.text(), cancel.mock.callCount()], ["a", 0]);
});

test("a Fetch body may be a Node stream", async () => {
  const sent = { method: "POST", url: "http://localhost/", headers: new Headers(), body: Readable.from(["a", "b"]) };
  const response = await serveFetch(sent, async ({ body }) => replyOf(await text(body().chunks)));
  assert.equal(await response.text(), "ab");
});

test("a stream passes a middleware whose write() returns nothing, and is cancelled when its caller leaves", async (t) => {
  const cancelled = Promise.withResolvers();
  const start = (controller) => ["a", "b"].map((part) => controller.enqueue(Buffer.from(part)));
  const sent = await sendTo(t, (incoming, response) => {
    const write = response.write.bind(response);
    response.write = (chunk) => void write(chunk);
    serveNode(incoming, response, async () => replyOf(new ReadableStream({ start, cancel: cancelled.resolve })));
  });
  let received = "";
  for await (const chunk of (await once(sent.end(), "response"))[0]) if ((received += chunk) === "ab") break;
  await cancelled.promise;
});

test("a stream that fails breaks the connection", async (t) => {
  let controller;
  const body = new ReadableStream({ start: (given) => void (controller = given) });
  const sent = await sendTo(t, (incoming, response) => serveNode(incoming, response, async () => replyOf(body)));
  const [response] = await once(sent.end(), "response");
  controller.error(new Error("failed"));
  await assert.rejects(text(response), { code: "ECONNRESET" });
});
