/**
 * Uses each feature on a real member, with exactly the role that `docs/cluster/security.md` lists, and then without each prefix.
 * The test issues its own JWTs, because a hundred logins would take longer than everything else.
 */
import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { prefixRange } from "../../../src/client/kv/requests.ts";
import { start } from "../../../src/index.ts";
import { temporaryDirectory } from "../../../src/server/member/testing/users.ts";
import { Auth } from "../../../src/shared/wire/gen/etcdserverpb/auth_pb.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { within } from "../../support/eventually.ts";
import { RoleClient } from "./client.ts";
import { FEATURES } from "./features.ts";

const SECRET = "signing secret";
const PATIENT = { timeoutMs: 120_000 };
const [READ, READ_WRITE] = [0, 2] as const;

const page = readFileSync(new URL("../../../docs/cluster/security.md", import.meta.url), "utf8");
const table = /^\| Feature \| Read and write \| Read only \|\n.*\n((?:\|.*\n)+)/m.exec(page)?.[1] ?? "";
const ROWS = table
  .trim()
  .split("\n")
  .map((line) => {
    const [, feature = "", written = "", read = ""] = line.split("|");
    return { feature: feature.trim(), grants: [...grantsIn(written, READ_WRITE), ...grantsIn(read, READ)] };
  });

const ROLES = ROWS.flatMap(({ feature, grants }) => [
  { feature, grants, name: `${feature}: nothing is denied`, isComplete: true },
  ...grants.map((omitted) => ({
    feature,
    grants: grants.filter((grant) => grant !== omitted),
    name: `${feature}: a request is denied without ${omitted.prefix}`,
    isComplete: false,
  })),
]);

function grantsIn(cell: string, permType: typeof READ | typeof READ_WRITE) {
  return (cell.match(/`[^`]+`/g) ?? []).map((code) => ({ prefix: code.replace(/[`<>]/g, ""), permType }));
}

async function addUsers(cluster: ClusterUnderTest): Promise<void> {
  const { client } = cluster.member(0);
  const adding = [{ name: "root", grants: [] }, ...ROLES].map(async ({ name, grants }) => {
    await client.call(Auth.method.roleAdd, { name }, PATIENT);
    for (const { prefix, permType } of grants) {
      const perm = { permType, key: Buffer.from(prefix), rangeEnd: Buffer.from(prefixRange(prefix).rangeEnd) };
      await client.call(Auth.method.roleGrantPermission, { name, perm }, PATIENT);
    }
    await client.call(Auth.method.userAdd, { name, options: { noPassword: true } }, PATIENT);
    await client.call(Auth.method.userGrantRole, { user: name, role: name }, PATIENT);
  });
  await Promise.all(adding);
  await client.call(Auth.method.authEnable, {}, PATIENT);
}

function tokenOf(username: string, revision: bigint): string {
  const parts = [
    { alg: "HS256", typ: "JWT" },
    { username, revision: Number(revision) },
  ];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  return `${signed}.${createHmac("sha256", SECRET).update(signed).digest("base64url")}`;
}

test("the table has a row for each tested feature, and covers each reserved prefix of a cluster", () => {
  assert.deepEqual(
    ROWS.map(({ feature }) => feature),
    Object.keys(FEATURES),
  );
  const guide = readFileSync(new URL("../../../docs/data/kv.md", import.meta.url), "utf8");
  const reserved = guide.split("| Prefixes | Used by |")[1]?.match(/`[a-z-]+\//g);
  // Only PostgreSQL has an inbox.
  assert.deepEqual(
    reserved?.filter((prefix) => !table.includes(prefix)),
    ["`inbox/"],
  );
});

test("each feature needs exactly the prefixes of its row", { timeout: 900_000 }, async (t) => {
  const path = temporaryDirectory(t);
  writeFileSync(join(path, "jwt.key"), SECRET);
  const flags = [`--auth-token=jwt,sign-method=HS256,priv-key=${join(path, "jwt.key")}`];
  const cluster = await ClusterUnderTest.start({ size: 1, target: "quorate", flags });
  t.after(() => cluster.stop());
  await addUsers(cluster);
  const { authRevision } = await cluster.member(0).client.call(Auth.method.authStatus, {}, PATIENT);
  const connectAs = (user: string): RoleClient => new RoleClient(cluster.endpoints, tokenOf(user, authRevision));
  await using root = connectAs("root").q;
  await using local = await start({ dataDir: join(path, "local") });
  const warnings = t.mock.method(process, "emitWarning", () => undefined).mock;

  // Complete roles come first, because most warnings are emitted once per process.
  for (const { name, feature, isComplete } of ROLES.toSorted((a, b) => Number(b.isComplete) - Number(a.isComplete))) {
    await t.test(name, async (each) => {
      const client = connectAs(name);
      const { q } = client;
      const age = async (): Promise<void> => {
        for (const minutes of [1, 1, 11, 61]) await client.skip(minutes * 60_000);
      };
      const background = (work: Promise<unknown>): void => void work.catch(() => undefined);
      const use = async (): Promise<void> => {
        await FEATURES[feature]?.({ q, root, age, background, local, path: temporaryDirectory(each) });
        // A timer may start late, so an expected denial gets more rounds.
        for (let left = isComplete ? 1 : 20; left > 0 && client.denials.length === 0; left--) await age();
      };
      try {
        await within(name, 30_000, Promise.race([client.denied.promise, use()]));
      } finally {
        await q.close();
        await Promise.all([
          root.kv.delete({ prefix: "" }, { includeReserved: true }),
          local.kv.delete({ prefix: "replica/" }, { includeReserved: true }),
        ]);
      }
      if (!isComplete) return assert.notEqual(client.denials.length, 0);
      assert.deepEqual(client.denials, []);
      assert.doesNotMatch(warnings.calls.map((call) => String(call.arguments[0])).join("\n"), /permission|grant/i);
    });
  }
});
