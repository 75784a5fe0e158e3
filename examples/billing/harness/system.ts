/** Starts the provider, the web server and the workers. In your system, systemd or Kubernetes starts the processes. */
import { once } from "node:events";
import type { Server } from "node:http";
import { join } from "node:path";
import { connect } from "quorate/postgres";
import { type Demo, root } from "../../methods/support/demo.ts";
import { MIGRATION, openDatabase } from "../app/database.ts";
import { classes, scheduleMonthlyRun } from "../app/tasks.ts";
import { createWeb } from "../app/web.ts";
import { createProvider } from "./provider.ts";

/** @param performed receives each charge, refund and mail of the provider */
export async function startSystem(demo: Demo, url: string, performed: (line: string) => unknown) {
  const db = openDatabase(url);
  demo.defer(() => db.$client.end());
  await db.execute(MIGRATION);
  const q = await connect(url, { classes });
  demo.defer(() => q.close());
  await scheduleMonthlyRun(q);

  const env = {
    DATABASE_URL: url,
    QUORATE_ENDPOINTS: url,
    PROVIDER_URL: await listen(demo, createProvider(performed)),
  };
  const web = await listen(demo, createWeb(q, db));

  function startWorker() {
    const command = ["worker", join(import.meta.dirname, "../app/worker.ts"), "--schedules", "--ttl", "3s"];
    return demo.spawn(process.execPath, [join(root, "bin/quorate"), ...command], env);
  }
  return { web, env, startWorker };
}

async function listen(demo: Demo, server: Server) {
  await once(server.listen(0, "127.0.0.1"), "listening");
  demo.defer(async () => server.close().closeAllConnections());
  const address = server.address();
  return `http://127.0.0.1:${typeof address === "object" ? address?.port : address}`;
}
