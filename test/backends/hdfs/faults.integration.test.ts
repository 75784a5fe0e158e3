/** Tests invalid arguments, and faults that a mock server produces more easily than Hadoop. */
import assert from "node:assert/strict";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { hdfs } from "../../../src/backends/files/index.ts";
import { freeUrl } from "../../support/ports.ts";
import { chunked, LONG_TIMEOUTS, mockServer, namesIn } from "../files/remote-support.ts";

test("accepts NameNodes as an array, a list of URLs or a list of hosts", () => {
  for (const urls of [
    ["http://a/x", new URL("http://b:9870")],
    "http://a/webhdfs/v1/x, http://b/x/",
    "webhdfs://me@a,b/x",
  ]) {
    assert.equal(hdfs(urls).name, "http://a:9870,b:9870/x");
  }
});

test("rejects invalid arguments without showing a password", () => {
  const cases: [RegExp, unknown, object?][] = [
    [/RPC address.*9870/, "hdfs://me:s3cret@a:8020/x"],
    [/has a password/, "http://me:s3cret@a/x"],
    [/no supported scheme/, "a:9870"],
    [/is empty/, []],
    [/undefined/, undefined],
    [/differ in their path/, ["http://a/x", "http://b/y"]],
    [/differ in their scheme/, ["http://a", "https://b"]],
    [/not a valid HDFS path/, "http://a/x/%2e%2e/y"],
    [/not a valid HDFS path/, "http://a/x:y"],
    [/not encrypted/, "http://a", { tls: {} }],
    [/unknown option/, "http://a", { keytab: "s3cret" }],
  ];
  for (const [message, urls, options] of cases) {
    assert.throws(() => hdfs(urls as string, options), { code: "INVALID_ARGUMENT", message });
    assert.throws(() => hdfs(urls as string, options), { message: /^hdfs: (?!.*s3cret)/ });
  }
});

test("a Kerberos challenge fails with AUTH_FAILED and an error that mentions Kerberos", async (t) => {
  const url = await mockServer(t, (_request, response) =>
    response.writeHead(401, { "www-authenticate": "Negotiate" }).end(),
  );
  await assert.rejects(namesIn(hdfs(url, LONG_TIMEOUTS), "f"), { code: "AUTH_FAILED", message: /Kerberos/ });
});

test("does not mistake another web server's response for an empty folder", async (t) => {
  for (const status of [200, 404]) {
    const url = await mockServer(t, (_request, response) => response.writeHead(status).end("{}"));
    await assert.rejects(namesIn(hdfs(url, LONG_TIMEOUTS), "f"), {
      code: "FAILED_PRECONDITION",
      message: /not WebHDFS/,
    });
  }
});

test("the error names each NameNode that is unresponsive or not running", async (t) => {
  const urls = [await mockServer(t, () => undefined), await freeUrl()];
  await assert.rejects(namesIn(hdfs(urls, { connectTimeoutMs: 200 }), "f"), {
    code: "UNAVAILABLE",
    message: new RegExp(`${urls[0]}: no response within 200 ms.*${urls[1]}`),
  });
});

test("keeps using the active NameNode after finding it", async (t) => {
  let rejected = 0;
  const standby = await mockServer(t, (_request, response) => {
    rejected++;
    response.writeHead(403).end(JSON.stringify({ RemoteException: { exception: "StandbyException" } }));
  });
  const active = await mockServer(t, (_request, response) => response.end('{"boolean":true}'));
  const storage = hdfs([await freeUrl(), standby, active], LONG_TIMEOUTS);
  await storage.delete("f/a");
  await storage.delete("f/b");
  assert.equal(rejected, 1);
});

test("leaves a NameNode that is deposed, full, refusing or silent", async (t) => {
  const throwing = (exception) => (response) =>
    response.writeHead(403).end(JSON.stringify({ RemoteException: { exception } }));
  const serve = (response) => response.end('{"boolean":true}');
  // A NameNode whose disk is full enters safe mode.
  const faults = ["StandbyException", "SafeModeException", "RetriableException"].map(throwing);
  for (const fault of [...faults, (response) => response.writeHead(503).end(), () => undefined]) {
    let handlers = [serve, faults[0]];
    const urls = await Promise.all([0, 1].map((at) => mockServer(t, (_request, response) => handlers[at](response))));
    const storage = hdfs(urls, { ...LONG_TIMEOUTS, connectTimeoutMs: 2_000 });
    await storage.delete("f/a");
    const successor = t.mock.fn(serve);
    handlers = [fault, successor];
    await storage.delete("f/b");
    assert.ok(successor.mock.callCount() > 0);
  }
});

test("asks for another DataNode if one is down, and resumes a broken download", async (t) => {
  const dead = await freeUrl();
  const dataNode = await mockServer(t, (request, response) => {
    const rest = "abcdef".slice(Number(new URLSearchParams(request.url).get("offset")));
    response.writeHead(200, { "content-length": rest.length }).write(rest.slice(0, 2));
    disconnect = () => response.destroy();
  });
  let disconnect: () => void = assert.fail;
  const nameNode = await mockServer(t, ({ url = "" }, response) => {
    response.end(JSON.stringify({ Location: (url.includes("excludedatanodes=127.0.0.1") ? dataNode : dead) + url }));
  });
  const pieces: string[] = [];
  for await (const chunk of hdfs(nameNode, LONG_TIMEOUTS).read("f/a")) {
    pieces.push(Buffer.from(chunk).toString());
    disconnect();
  }
  assert.deepEqual(pieces, ["ab", "cd", "ef"]);
});

test("failures of the cluster behind a DataNode are UNAVAILABLE", async (t) => {
  let RemoteException: object;
  const Location = await mockServer(t, (request, response) =>
    request.resume().on("end", () => response.writeHead(403).end(JSON.stringify({ RemoteException }))),
  );
  const storage = hdfs(
    await mockServer(t, (_request, response) => response.end(JSON.stringify({ Location }))),
    LONG_TIMEOUTS,
  );
  for (const [exception, message] of [
    ["BlockMissingException", "Could not obtain block: BP-1:blk_1 file=/a"],
    ["IOException", "No active nodes contain this block"],
    ["IOException", "File /a could only be written to 0 of the 1 minReplication nodes."],
    ["ConnectException", "Call From a to b:8020 failed on connection exception"],
  ]) {
    RemoteException = { exception, message };
    await assert.rejects(text(storage.read("f/a")), { code: "UNAVAILABLE" });
  }
  RemoteException = { exception: "FileNotFoundException", message: "File does not exist: /a (inode 7)" };
  await assert.rejects(storage.write("f/a", chunked("x")), { code: "UNAVAILABLE" });
});

test("fails at once if the only DataNode is down", { timeout: 60_000 }, async (t) => {
  const Location = await freeUrl();
  const RemoteException = { exception: "IOException", message: "No active nodes contain this block" };
  const nameNode = await mockServer(t, ({ url }, response) => {
    if (url.includes("excludedatanodes")) response.writeHead(403).end(JSON.stringify({ RemoteException }));
    else response.end(JSON.stringify({ Location }));
  });
  await assert.rejects(text(hdfs(nameNode, LONG_TIMEOUTS).read("f/a")), {
    code: "UNAVAILABLE",
    message: /ECONNREFUSED/,
  });
});

test("times out if a DataNode does not respond", async (t) => {
  const Location = await mockServer(t, () => undefined);
  const nameNode = await mockServer(t, (_request, response) => response.end(JSON.stringify({ Location })));
  const options = { ...LONG_TIMEOUTS, requestTimeoutMs: 200 };
  const expected = { code: "UNAVAILABLE", message: /DataNode.*no response within 200 ms/ };
  await assert.rejects(hdfs(nameNode, options).write("f/a", chunked(Buffer.alloc(2 ** 26))), expected);
  await assert.rejects(text(hdfs(nameNode, options).read("f/a")), expected);
});
