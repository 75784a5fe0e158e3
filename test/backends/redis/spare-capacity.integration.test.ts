import { test } from "node:test";
import * as redis from "../../../src/backends/redis/index.ts";
import { missing } from "../../support/programs.ts";
import { openLink } from "../overload/conditioned-link.ts";
import { CONNECT, checkSpareCapacity, lockOn } from "../overload/real-time-check.ts";
import { DURABLE, REDIS, RedisServer } from "./server.ts";

test("Redis's locks succeed over a slow link that has spare capacity", { skip: missing(REDIS) }, async (t) => {
  const server = await RedisServer.start({ config: DURABLE });
  t.after(() => server.stop());
  await using link = await openLink(server.port);
  const q = await redis.connect(`redis://127.0.0.1:${link.port}`, CONNECT);
  await checkSpareCapacity(link, q, 1, lockOn(q));
});
