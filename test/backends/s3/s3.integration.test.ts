import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { connect } from "node:net";
import { pipeline } from "node:stream";
import { buffer, text } from "node:stream/consumers";
import { after, before, describe, type TestContext, test } from "node:test";
import { createServer } from "node:tls";
import { inspect } from "node:util";
import {
  CreateMultipartUploadCommand,
  HeadObjectCommand,
  ListMultipartUploadsCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { type FileStorage, type S3Options, s3 } from "../../../src/backends/files/index.ts";
import { partBytes } from "../../../src/backends/files/s3/upload.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { FaultProxy } from "../../support/fault-proxy.ts";
import { fromNpm } from "../../support/install.ts";
import { freePort, freeUrl } from "../../support/ports.ts";
import { missing } from "../../support/programs.ts";
import { httpProxy, refusals } from "../files/http-proxy.ts";
import { assertOutlastsOutages, assertSurvivesLostResponses } from "../files/policy.ts";
import { chunked, LONG_TIMEOUTS, MIB, mockServer, namesIn } from "../files/remote-support.ts";
import { filesConformance } from "../files/suite.ts";
import { runWithPeer } from "../old-peer.ts";
import { BUCKET, connectionTo, MINIO, MinioServer } from "./server.ts";

const OLDEST_SDK = fromNpm("the oldest AWS SDK", ["@aws-sdk/client-s3@3.0.0"]);

test("1 TiB fits in 10,000 parts, whether or not the size is known", () => {
  for (const size of [2 ** 40, undefined]) {
    const parts = Array.from({ length: 10_000 }, (_, index) => partBytes(index, size));
    assert.ok(parts.reduce((sum, bytes) => sum + bytes) >= 2 ** 40);
  }
});

describe("S3", { skip: missing(MINIO) }, () => {
  const contents = randomBytes(33 * MIB + 1);
  let server: MinioServer;
  const optionsOf = (prefix: string): S3Options => ({ ...server.connection, ...LONG_TIMEOUTS, bucket: BUCKET, prefix });
  const open = (prefix: string, options: Partial<S3Options> = {}): FileStorage =>
    s3({ ...optionsOf(prefix), ...options });

  /** Returns a storage that uses a caller-supplied S3 client. `intercept` can change or reject each command. */
  function intercepted(t: TestContext, prefix: string, intercept: (input: object) => void): FileStorage {
    const client = new S3Client(structuredClone(server.connection));
    t.after(() => client.destroy());
    client.middlewareStack.add((next) => (args) => {
      intercept(args.input);
      return next(args);
    });
    return s3({ ...LONG_TIMEOUTS, bucket: BUCKET, prefix, client });
  }

  async function uploadsOf(key: string): Promise<number> {
    const { Uploads = [] } = await server.client.send(new ListMultipartUploadsCommand({ Bucket: BUCKET, Prefix: key }));
    return Uploads.length;
  }

  before(async () => {
    server = await MinioServer.start();
  });
  after(() => server?.[Symbol.asyncDispose]());

  filesConformance({ name: "S3", storage: (label) => ["s3", optionsOf(label)] });

  test("uploads streams of unknown length that end at or near a multipart boundary, and stores them under the documented key", async () => {
    const storage = open("a b+%é/c/");
    for (const size of [0, 8 * MIB, 8 * MIB + 1, 16 * MIB, contents.length]) {
      await storage.write(`f/${size}`, chunked(contents.subarray(0, size), 3 * MIB + 7));
      assert.ok(contents.subarray(0, size).equals(await buffer(storage.read(`f/${size}`))), `${size} bytes`);
    }
    const { ETag = "" } = await server.client.send(
      new HeadObjectCommand({ Bucket: BUCKET, Key: `a b+%é/c/f/${16 * MIB}` }),
    );
    assert.match(ETag, /-2"$/);
    assert.equal((await namesIn(storage, "f")).length, 5);
  });

  test("aborts the multipart upload when the source fails or the caller cancels", async () => {
    const storage = open("failed");
    async function* interrupted(interrupt: () => void): AsyncGenerator<Uint8Array> {
      yield contents.subarray(0, 9 * MIB);
      assert.equal(await uploadsOf("failed/f/a"), 1);
      interrupt();
    }
    await assert.rejects(
      storage.write(
        "f/a",
        interrupted(() => assert.fail("source failed")),
      ),
      /source failed/,
    );
    const caller = new AbortController();
    await assert.rejects(
      storage.write(
        "f/a",
        interrupted(() => caller.abort()),
        { signal: caller.signal },
      ),
      { code: "ABORTED" },
    );
    assert.equal(await uploadsOf("failed/f/a"), 0);
    assert.deepEqual(await namesIn(storage, "f"), []);
  });

  test("an upload whose parts are rejected reads at most three parts from its source, and is aborted", async (t) => {
    const storage = intercepted(t, "ahead", (input) => assert.ok(!("PartNumber" in input), "part rejected"));
    let chunks = 0;
    async function* endless(): AsyncGenerator<Uint8Array> {
      for (; ; chunks++) yield contents.subarray(0, MIB);
    }
    await assert.rejects(storage.write("f/a", endless()), /part rejected/);
    assert.ok(chunks <= 24, `${chunks} MiB`);
    assert.equal(await uploadsOf("ahead/f/a"), 0);
  });

  test("deletes an abandoned multipart upload, but keeps the object with the same name and the uploads of other folders", async () => {
    const storage = open("abandoned");
    await storage.write("f/a", chunked("kept"));
    const keys = ["abandoned/f/a", "abandoned/f/b", "abandoned/f2/a"];
    for (const Key of keys) await server.client.send(new CreateMultipartUploadCommand({ Bucket: BUCKET, Key }));
    await storage.delete("f/b");
    const [object, upload = "", ...others] = await namesIn(storage, "f");
    assert.deepEqual([object, others], ["f/a", []]);
    await storage.delete(upload);
    assert.deepEqual(await Promise.all(keys.map(uploadsOf)), [0, 0, 1]);
    assert.equal(await text(storage.read("f/a")), "kept");
  });

  test("follows list pagination through a caller-supplied S3 client", async (t) => {
    let pages = 0;
    const storage = intercepted(t, "paged", (input) => {
      if ("ContinuationToken" in input) pages++;
      Object.assign(input, { MaxKeys: 2 });
    });
    const names = ["f/a", "f/b", "f/c", "f/d", "f/e"];
    for (const name of names) await storage.write(name, chunked(name === "f/a" ? contents.subarray(0, 9 * MIB) : name));
    assert.deepEqual(await namesIn(storage, "f"), names);
    assert.equal(pages, 3);
    assert.equal(await text(storage.read("f/b", { start: 2 })), "b");
  });

  test("completes an upload and a download over connections that break", async () => {
    using proxy = await FaultProxy.start(server.port);
    const storage = open("broken", connectionTo(proxy.port));
    async function* source(): AsyncGenerator<Uint8Array> {
      yield contents.subarray(0, 9 * MIB);
      proxy.loseResponse();
      yield contents.subarray(9 * MIB);
    }
    await storage.write("f/a", source());
    assert.equal(proxy.lostResponses, 1);
    proxy.loseResponse(20);
    assert.ok(contents.equals(await buffer(storage.read("f/a"))));
    assert.equal(proxy.lostResponses, 2);
  });

  test("a proxy's responses make files unavailable, not corrupt", async (t) => {
    const proxy = await httpProxy(t, server.port);
    await assertOutlastsOutages(open("refused", { endpoint: proxy.url }), refusals(proxy));
  });

  test("a write outlasts the loss of any response", async (t) => {
    const proxy = await httpProxy(t, server.port);
    await assertSurvivesLostResponses(open("lost", { endpoint: proxy.url }), proxy, [10, 8 * MIB + 1]);
  });

  test("an upload that the server has dropped is UNAVAILABLE, even if the object to replace has its size", async (t) => {
    const proxy = await httpProxy(t, server.port);
    const storage = open("dropped", { endpoint: proxy.url });
    await storage.write("f/a", chunked(Buffer.alloc(9 * MIB)));
    for (const method of ["PUT", "POST"]) {
      proxy.intercept = (request, response) =>
        request.method === method &&
        request.url.includes("uploadId") &&
        Boolean(
          request.resume().on("end", () => response.writeHead(404).end("<Error><Code>NoSuchUpload</Code></Error>")),
        );
      await assert.rejects(storage.write("f/a", chunked(contents.subarray(0, 9 * MIB)), { replace: true }), {
        code: "UNAVAILABLE",
      });
    }
  });

  test("sends checksums once a bucket demands them, as one with Object Lock does", async (t) => {
    const proxy = await httpProxy(t, server.port);
    const refusal =
      "<Error><Code>InvalidRequest</Code><Message>Content-MD5 OR x-amz-checksum- HTTP header is required</Message></Error>";
    let refused = 0;
    proxy.intercept = (request, response) => {
      if (request.method !== "PUT" || "content-md5" in request.headers) return false;
      refused++;
      return Boolean(request.resume().on("end", () => response.writeHead(400).end(refusal)));
    };
    for (const size of [0, 9 * MIB]) {
      const storage = open("locked", { endpoint: proxy.url });
      await storage.write("f/a", chunked(contents.subarray(0, size)));
      refused = 0;
      await storage.write("f/b", chunked("b"));
      assert.equal(refused, 0);
      assert.ok(contents.subarray(0, size).equals(await buffer(storage.read("f/a"))));
    }
  });

  test("works with the oldest supported SDK", { skip: missing(OLDEST_SDK) }, async (t) => {
    const proxy = await httpProxy(t, server.port);
    proxy.intercept = ({ url }, response) => url.includes("refused") && Boolean(response.writeHead(404).end("<html>"));
    const program = `
      const { s3 } = await import("${import.meta.resolve("../../../src/backends/files/index.ts")}");
      const storage = s3(${JSON.stringify({ ...optionsOf("oldest"), endpoint: proxy.url })});
      const read = (name) => Array.fromAsync(storage.read(name, { start: 1 })).then((all) => Buffer.concat(all).length, (error) => error.code);
      for (const size of [2, ${9 * MIB}]) await storage.write("f/" + size, [Buffer.alloc(size)]);
      for await (const { name } of storage.list("f")) console.log(await read(name));
      await storage.delete("f/2");
      console.log(await read("f/2"), await read("f/refused"));`;
    const expected = `1\n${9 * MIB - 1}\nNOT_FOUND UNAVAILABLE\n`;
    assert.equal(await runWithPeer("@aws-sdk/client-s3", OLDEST_SDK, program), expected);
  });

  test("reports a missing bucket as FAILED_PRECONDITION on write, read, list and delete", async () => {
    const storage = open("", { bucket: "absent" });
    const expected = { code: "FAILED_PRECONDITION", message: /absent.*create the bucket/ };
    await assert.rejects(storage.write("f/a", chunked(contents.subarray(0, 8 * MIB))), expected);
    await assert.rejects(text(storage.read("f/a")), expected);
    await assert.rejects(namesIn(storage, "f"), expected);
    await assert.rejects(storage.delete("f/a"), expected);
  });

  test("reports wrong credentials without showing them", async () => {
    for (const wrong of [{ secretAccessKey: "s3cret" }, { accessKeyId: "nobody" }, { sessionToken: "s3cret" }]) {
      const storage = open("", { credentials: { ...server.connection.credentials, ...wrong } });
      const failed = storage.write("f/a", chunked(contents.subarray(0, 8 * MIB)));
      await assert.rejects(failed, { code: "AUTH_FAILED" });
      assert.doesNotMatch(inspect([storage, await failed.catch((error: unknown) => error)], { depth: 9 }), /s3cret/);
    }
  });

  test("reports an unreachable or unresponsive server", async (t) => {
    await assert.rejects(namesIn(open("", { endpoint: await freeUrl() }), "f"), {
      code: "UNAVAILABLE",
      message: /ECONNREFUSED/,
    });
    const silent = open("", { endpoint: await mockServer(t, () => undefined), connectTimeoutMs: 200 });
    await assert.rejects(namesIn(silent, "f"), { code: "UNAVAILABLE", message: /no response within 200 ms/ });
  });

  test("does not mistake another web server's 200 for a stored object", async (t) => {
    const endpoint = await mockServer(t, (_request, response) => response.end());
    await assert.rejects(open("", { endpoint }).write("f/a", chunked("x")), /is not an S3 bucket/);
  });

  test("names the action that a policy denies", async (t) => {
    const endpoint = await mockServer(t, (_request, response) => {
      response.writeHead(403).end("<Error><Code>AccessDenied</Code><Message>Access Denied</Message></Error>");
    });
    await assert.rejects(open("", { endpoint }).delete("f/a"), {
      code: "PERMISSION_DENIED",
      message: /DeleteObject f\/a/,
    });
  });

  test("uses TLS and verifies the certificate", async (t) => {
    await using authority = await CertificateAuthority.create();
    const { cert, key } = await authority.sign("s3");
    const proxy = createServer({ cert: readFileSync(cert), key: readFileSync(key) }, (socket) => {
      t.after(() => socket.destroy());
      pipeline(socket, connect(server.port, "127.0.0.1"), socket, () => undefined);
    });
    const port = await freePort();
    await once(proxy.listen(port, "127.0.0.1"), "listening");
    t.after(() => proxy.close());
    const endpoint = `https://127.0.0.1:${port}`;
    await open("tls", { endpoint, tls: { ca: readFileSync(authority.cacert) } }).write("f/a", chunked("x"));
    assert.equal(await text(open("tls").read("f/a")), "x");
    await assert.rejects(namesIn(open("tls", { endpoint }), "f"), /certificate.*tls\.ca/);
  });

  test("rejects invalid options without showing a secret", () => {
    const cases: [RegExp, object][] = [
      [/bucket is undefined/, { bucket: undefined }],
      [/not a URL or path/, { bucket: "s3://files/x" }],
      [/prefix/, { prefix: "a/../b" }],
      [/prefix/, { prefix: "/a" }],
      [/no supported scheme/, { endpoint: `127.0.0.1:${server.port}` }],
      [/has credentials/, { endpoint: `http://me:s3cret@127.0.0.1:${server.port}` }],
      [/accessKeyId/, { credentials: { secretAccessKey: "s3cret" } }],
      [/both client and endpoint/, { client: server.client }],
      [/not encrypted/, { tls: {} }],
      [/unknown option/, { secretAccessKey: "s3cret" }],
    ];
    for (const [message, options] of cases) {
      assert.throws(() => open("", options), { code: "INVALID_ARGUMENT", message });
      assert.throws(() => open("", options), { message: /^s3: (?!.*s3cret)/ });
    }
  });
});
