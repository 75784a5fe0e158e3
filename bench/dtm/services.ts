/** The process with a subject's two services. It responds to a message with the number of saga steps so far. */
import { once } from "node:events";
import { createServer, type IncomingMessage, type RequestListener } from "node:http";
import pg from "pg";
import { nodeListener, participantHandler, postgres } from "quorate";
import { DATA_PORT, databaseOf, httpUrl, MAX_CALLERS, postgresUrl, SECRET, SERVICES, type Subject } from "./plan.ts";
import { callDtm } from "./post.ts";

const UPDATE = "UPDATE accounts SET balance = balance + $2 WHERE id = $1";
const SUCCESS = '{"dtm_result":"SUCCESS"}';
/** Connections stay open during the other subject's runs. */
const KEEP_ALIVE_MS = 600_000;

const subject = JSON.parse(process.argv[2] ?? "") as Subject;
let steps = 0;
for (const service of SERVICES) {
  const connectionString = postgresUrl(DATA_PORT, databaseOf(subject, service));
  const pool = new pg.Pool({ connectionString, max: MAX_CALLERS + 8, idleTimeoutMillis: 0 });
  const port = subject.ports[service];
  const branch = subject.engine === "quorate" ? quorateBranch(service, pool) : dtmBranch(httpUrl(port), pool);
  const server = createServer({ keepAliveTimeout: KEEP_ALIVE_MS }, (request, response) => {
    if (request.url?.startsWith("/xa") === true) return branch(request, response);
    if (request.url?.startsWith("/step") === true) steps++;
    request.resume().on("end", () => response.end(SUCCESS));
  });
  await once(server.listen(port, "127.0.0.1"), "listening");
}
process.on("message", () => process.send?.(steps)).on("disconnect", () => process.exit(1));
process.send?.("ready");

function quorateBranch(service: string, pool: pg.Pool): RequestListener {
  const handler = participantHandler(postgres(service, pool), {
    secret: SECRET,
    basePath: "/xa",
    work: async (db, { body }) => {
      await db.query(UPDATE, body as number[]);
    },
  });
  return nodeListener(handler);
}

/** Performs the steps of `XaLocalTransaction` in DTM's Go client. A failure ends the process, and the benchmark. */
function dtmBranch(url: string, pool: pg.Pool): RequestListener {
  const serve = async (request: IncomingMessage, body: string): Promise<void> => {
    const { gid, branch_id, op } = Object.fromEntries(new URL(request.url ?? "", url).searchParams);
    const xid = pg.escapeLiteral(`${gid}-${branch_id}`);
    if (op !== undefined) {
      await pool.query(`${op === "commit" ? "COMMIT" : "ROLLBACK"} PREPARED ${xid}`);
      return;
    }
    const db = await pool.connect();
    await db.query("BEGIN");
    await db.query("INSERT INTO barrier VALUES ($1, $2, 'action') ON CONFLICT DO NOTHING", [gid, branch_id]);
    await db.query(UPDATE, JSON.parse(body) as number[]);
    await callDtm(subject, "registerBranch", { gid, branch_id, trans_type: "xa", url: `${url}/xa` });
    await db.query(`PREPARE TRANSACTION ${xid}`);
    db.release();
  };
  return (request, response) => {
    let body = "";
    request.on("data", (data) => (body += data));
    request.on("end", () => void serve(request, body).then(() => response.end(SUCCESS)));
  };
}
