/** The storage backends under test. Each has a baseline upload that is equally durable and does not use Quorate. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdir, open, rm, writeFile } from "node:fs/promises";
import { type IncomingMessage, request } from "node:http";
import { join } from "node:path";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import type { StorageRecipe } from "../../test/backends/files/fixture.ts";
import { GlusterVolume, missingGluster } from "../../test/backends/files/gluster.ts";
import { HADOOP, HdfsCluster, SUPERUSER } from "../../test/backends/hdfs/server.ts";
import { BUCKET, MINIO, MinioServer } from "../../test/backends/s3/server.ts";
import { missing } from "../../test/support/programs.ts";

export interface Running extends AsyncDisposable {
  readonly recipe: StorageRecipe;
  upload(name: string, chunks: AsyncIterable<Uint8Array>, size: number): Promise<void>;
}

export interface Target {
  readonly name: string;
  missing(): string | false;
  start(scratch: string): Promise<Running>;
}

export const TARGETS: readonly Target[] = [
  { name: "directory", missing: () => false, start: startDirectory },
  { name: "glusterfs", missing: missingGluster, start: startGluster },
  { name: "hdfs", missing: () => missing(HADOOP), start: startHdfs },
  { name: "s3", missing: () => missing(MINIO), start: startS3 },
];

function uploadTo(path: string): Running["upload"] {
  return async (name, chunks) => {
    await writeFile(join(path, name), chunks, { flush: true });
    await using parent = await open(path);
    await parent.sync();
  };
}

async function startDirectory(scratch: string): Promise<Running> {
  const path = join(scratch, "directory");
  await mkdir(path);
  return {
    recipe: ["directory", path],
    upload: uploadTo(path),
    [Symbol.asyncDispose]: () => rm(path, { recursive: true }),
  };
}

async function startGluster(): Promise<Running> {
  const volume = await GlusterVolume.start();
  const { path } = await volume.mount();
  return {
    recipe: ["directory", path, { mount: "glusterfs" }],
    upload: uploadTo(path),
    [Symbol.asyncDispose]: () => volume.stop(),
  };
}

async function startHdfs(): Promise<Running> {
  const cluster = await HdfsCluster.start();
  return {
    recipe: ["hdfs", cluster.urls("/files"), { user: SUPERUSER, connectTimeoutMs: 60_000 }],
    async upload(name, chunks) {
      const query = "op=CREATE&noredirect=true&createflag=CREATE,SYNC_BLOCK";
      const { Location } = await cluster.call<{ Location: string }>("PUT", `/${name}`, query);
      const outgoing = request(Location, { method: "PUT" });
      const responded = once(outgoing, "response") as Promise<[IncomingMessage]>;
      const [[response]] = await Promise.all([responded, pipeline(chunks, outgoing)]);
      assert.equal(response.resume().statusCode, 201);
    },
    [Symbol.asyncDispose]: () => cluster[Symbol.asyncDispose](),
  };
}

async function startS3(): Promise<Running> {
  const server = await MinioServer.start();
  const client = new S3Client({ ...structuredClone(server.connection), requestChecksumCalculation: "WHEN_REQUIRED" });
  return {
    recipe: ["s3", { ...server.connection, bucket: BUCKET, connectTimeoutMs: 60_000 }],
    async upload(Key, chunks, ContentLength) {
      await client.send(new PutObjectCommand({ Bucket: BUCKET, Key, Body: Readable.from(chunks), ContentLength }));
    },
    async [Symbol.asyncDispose]() {
      client.destroy();
      await server[Symbol.asyncDispose]();
    },
  };
}
