/** Uploads whose parts take longer than their timeout. The parts are large, because loopback sockets buffer megabytes. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { test } from "node:test";
import { hdfs, s3 } from "../../../src/backends/files/index.ts";
import { missing } from "../../support/programs.ts";
import { SlowLink } from "../overload/slow-link.ts";
import { BUCKET, connectionTo, MINIO, MinioServer } from "../s3/server.ts";
import { chunked, MIB, mockServer } from "./remote-support.ts";

const contents = randomBytes(64 * MIB);
const whole = () => chunked(contents, contents.length);

async function linkTo(t, port: number, bytesPerSecond: number): Promise<SlowLink> {
  const link = await SlowLink.open(port, { bytesPerSecond });
  t.after(() => link.close());
  return Object.assign(link, { isSlow: true });
}

test("an S3 upload continues on a slow link, and fails on a dead one", { skip: missing(MINIO) }, async (t) => {
  await using server = await MinioServer.start();
  const link = await linkTo(t, server.port, 2 * MIB);
  const storage = s3({ ...connectionTo(link.port), bucket: BUCKET, connectTimeoutMs: 60_000, requestTimeoutMs: 3_000 });
  // This size selects parts of 64 MiB, whose timeout is 24 s.
  await storage.write("f/a", whole(), { size: 10_000 * contents.length });
  link.isSlow = false;
  assert.ok(contents.equals(await buffer(storage.read("f/a"))));
  link.isPaused = true;
  await assert.rejects(storage.write("f/b", chunked(contents.subarray(0, 8 * MIB))), { code: "UNAVAILABLE" });
});

test("an HDFS upload continues on a slow link, and fails on a dead one", async (t) => {
  const stored: Buffer[] = [];
  const dataNode = await mockServer(t, (request, response) => {
    request.on("data", (chunk) => stored.push(chunk)).on("end", () => response.writeHead(201).end());
  });
  const link = await linkTo(t, Number(new URL(dataNode).port), 3 * MIB);
  const Location = `http://127.0.0.1:${link.port}`;
  const nameNode = await mockServer(t, (_request, response) => response.end(JSON.stringify({ Location })));
  const storage = hdfs(nameNode, { connectTimeoutMs: 60_000, requestTimeoutMs: 15_000 });
  await storage.write("f/a", whole());
  assert.ok(contents.equals(Buffer.concat(stored)));
  link.isPaused = true;
  await assert.rejects(storage.write("f/b", whole()), { code: "UNAVAILABLE" });
});
