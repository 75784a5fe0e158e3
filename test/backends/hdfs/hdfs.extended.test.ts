import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import { buffer, text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { type FileStorage, type HdfsOptions, hdfs } from "../../../src/backends/files/index.ts";
import { CertificateAuthority } from "../../cli/certificates.ts";
import { missing } from "../../support/programs.ts";
import { httpProxy, refusals } from "../files/http-proxy.ts";
import { assertOutlastsOutages, assertSurvivesLostResponses } from "../files/policy.ts";
import { chunked, LONG_TIMEOUTS, MIB, namesIn } from "../files/remote-support.ts";
import { filesConformance } from "../files/suite.ts";
import { HADOOP, HdfsCluster, SUPERUSER } from "./server.ts";

const OPTIONS = { ...LONG_TIMEOUTS, user: SUPERUSER };
const ITEM_LIMIT = 256;
const PAGE_SIZE = 4;
/** File contents that are larger than the socket buffers, so that a rejection arrives during the upload. */
const LARGE = Buffer.alloc(32 * MIB);

describe("HDFS", { skip: missing(HADOOP) }, () => {
  let cluster: HdfsCluster;
  let ca: Buffer;
  const open = (root: string, options: HdfsOptions = {}): FileStorage =>
    hdfs(cluster.urls(root), { ...OPTIONS, ...options });

  before(async () => {
    await using authority = await CertificateAuthority.create();
    ca = readFileSync(authority.cacert);
    cluster = await HdfsCluster.start({
      certificate: await authority.sign("hdfs"),
      properties: {
        "dfs.ls.limit": PAGE_SIZE,
        "dfs.namenode.fs-limits.max-directory-items": ITEM_LIMIT,
        // The defaults, which defaults.soak.test.ts uses, delay the end of each write by 400 ms or more.
        "dfs.client.block.write.locateFollowingBlock.initial.delay.ms": 5,
        "dfs.client.block.write.locateFollowingBlock.retries": 14,
      },
    });
  });
  after(() => cluster?.[Symbol.asyncDispose]());

  filesConformance({ name: "HDFS", storage: (label) => ["hdfs", cluster.urls(`/suite/${label}`), OPTIONS] });

  test("stores an object at the documented path, under a root with special characters", async () => {
    const root = `/${encodeURIComponent("a b+%41;é&?#=")}`;
    const storage = open(root);
    await storage.write("f/a.sums", chunked("old"));
    await storage.write("f/a.sums", chunked("hello"), { replace: true });
    const found = await cluster.call<{ FileStatus: { length: number } }>(
      "GET",
      `${root}/f/ca/a.sums`,
      "op=GETFILESTATUS",
    );
    assert.equal(found.FileStatus.length, 5);
    assert.equal(await text(storage.read("f/a.sums", { start: 1, end: 99 })), "ello");
    assert.equal(await text(storage.read("f/a.sums", { start: 5 })), "");
    assert.deepEqual(await namesIn(storage, "f"), ["f/a.sums"]);
  });

  test("holds more objects than one directory can, and lists them in pages while they are deleted", async () => {
    const storage = open("/many");
    const names = [
      ...Array.from({ length: ITEM_LIMIT }, (_, index) => `f/${index}`),
      ...Array.from({ length: 3 * PAGE_SIZE }, (_, index) => `f/same-shard.${index}`),
    ];
    for (const name of names) await storage.write(name, chunked(""));
    const listed: string[] = [];
    for await (const { name } of storage.list("f")) {
      listed.push(name);
      if (name.includes("same-shard")) await storage.delete(name);
    }
    assert.deepEqual(listed.sort(), names.sort());
  });

  test("a write fails with DISK_FULL if the directory has reached its item limit or its space quota", async () => {
    for (let index = 0; index < ITEM_LIMIT; index++) await cluster.call("PUT", `/full/${index}`, "op=MKDIRS");
    await assert.rejects(open("/full").write("f/a", chunked("x")), {
      code: "DISK_FULL",
      message: /max-directory-items/,
    });
    await cluster.call("PUT", "/full/0", "op=SETQUOTA&storagespacequota=1000");
    for (const contents of ["x", LARGE]) {
      await assert.rejects(open("/full/0").write(`f/${contents.length}`, chunked(contents)), {
        code: "DISK_FULL",
        message: /quota/,
      });
    }
  });

  test("a PERMISSION_DENIED error names the user", async () => {
    for (const contents of ["x", LARGE]) {
      await assert.rejects(open("/denied", { user: "guest" }).write("f/a", chunked(contents)), {
        code: "PERMISSION_DENIED",
        message: /^[^\n]*user=guest[^\n]*$/,
      });
    }
  });

  const proxyOf = (t) => httpProxy(t, Number(cluster.nameNodes[0].http.split(":")[1]));

  test("a proxy's responses in place of the NameNode's make files unavailable, not corrupt", async (t) => {
    const proxy = await proxyOf(t);
    // During the outage, each call retries for requestTimeoutMs. Other calls must not time out.
    const [patient, brief] = [OPTIONS, { ...OPTIONS, requestTimeoutMs: 50 }].map((options) =>
      hdfs(`${proxy.url}/refused`, options),
    );
    await brief.delete("f/first-contact");
    let current = patient;
    const storage = { name: patient.name };
    for (const method of ["write", "read", "list", "delete"]) storage[method] = (...args) => current[method](...args);
    const outages = refusals(proxy).map((begin) => () => {
      const end = begin();
      current = brief;
      return () => {
        current = patient;
        end();
      };
    });
    await assertOutlastsOutages(storage, outages);
  });

  test("a proxy's responses in place of a DataNode's make files unavailable, not corrupt", async (t) => {
    const proxy = await proxyOf(t);
    const outages = refusals(proxy, ({ url }) => url.startsWith("/to-"));
    await assertOutlastsOutages(hdfs(`${proxy.url}/refused`, OPTIONS), outages, { listing: false });
  });

  test("a write outlasts the loss of any NameNode response, and is UNAVAILABLE if the DataNode's is lost", async (t) => {
    const proxy = await proxyOf(t);
    await assertSurvivesLostResponses(hdfs(`${proxy.url}/lost`, OPTIONS), proxy, [10], ({ url }) =>
      url.startsWith("/to-"),
    );
  });

  test("uses TLS and verifies the certificate", async () => {
    const [{ http, https }] = cluster.nameNodes;
    const storage = hdfs(`swebhdfs://${https}/tls`, { ...OPTIONS, tls: { ca } });
    const contents = randomBytes(MIB + 1);
    await storage.write("f/a", chunked(contents));
    assert.ok(contents.equals(await buffer(storage.read("f/a"))));
    await assert.rejects(namesIn(hdfs(`https://${https}`, OPTIONS), "f"), /certificate.*tls\.ca/s);
    await assert.rejects(namesIn(hdfs(`https://${http}`, OPTIONS), "f"), /does not use TLS/);
  });

  test("connecting to the RPC port fails with an error that suggests the HTTP port", async () => {
    const storage = hdfs(`http://${cluster.nameNodes[0].rpc}`, OPTIONS);
    await assert.rejects(text(storage.read("f/a")), { code: "FAILED_PRECONDITION", message: /RPC port.*9870/ });
  });

  test("in safe mode reads succeed and writes fail with UNAVAILABLE; writes succeed again after it ends", async () => {
    const storage = open("/safe");
    await storage.write("f/a", chunked("before"));
    await cluster.safeMode("enter");
    try {
      assert.equal(await text(storage.read("f/a")), "before");
      await assert.rejects(storage.write("f/b", chunked(LARGE)), { code: "UNAVAILABLE", message: /safe mode/ });
    } finally {
      await Promise.all([storage.delete("f/a"), cluster.safeMode("leave")]);
    }
    await storage.write("f/b", chunked("after"));
    assert.deepEqual(await namesIn(storage, "f"), ["f/b"]);
  });
});
