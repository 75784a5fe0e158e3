import { test } from "node:test";
import * as postgres from "../../../src/backends/postgres/index.ts";
import { connect } from "../../../src/index.ts";
import { ClusterUnderTest } from "../../support/cluster.ts";
import { POSTGRES, PostgresServer } from "../../support/postgres-server.ts";
import { missing } from "../../support/programs.ts";
import { openLink } from "./conditioned-link.ts";
import { CONNECT, checkSpareCapacity, putOn } from "./real-time-check.ts";

test("a member's writes", async (t) => {
  const cluster = await ClusterUnderTest.start({ size: 1 });
  t.after(() => cluster.stop());
  await using link = await openLink(Number(cluster.members[0].endpoint.split(":")[1]));
  const q = await connect(`127.0.0.1:${link.port}`, CONNECT);
  await checkSpareCapacity(link, q, 1, putOn(q));
});

test("PostgreSQL's writes", { skip: missing(POSTGRES) }, async (t) => {
  const server = await PostgresServer.start();
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const q = await postgres.connect(server.connectionString.replace(`:${server.port}`, `:${link.port}`), CONNECT);
  // Each of its four connections carries one statement at a time.
  await checkSpareCapacity(link, q, 6, putOn(q), { maxPerSecond: 8, maxBurst: 12 });
});
