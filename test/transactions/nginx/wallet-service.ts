/** One instance of the wallet service. On SIGTERM it stops as the guide says. */
import { createServer } from "node:http";
import { nodeListener, participantHandler, postgres } from "../../../src/index.ts";
import { book } from "./ledger.ts";

const { port, url, secret, idleMs } = JSON.parse(process.argv[2]);
const handler = participantHandler(postgres("wallet", url), {
  secret,
  idleMs,
  async work(sql, { body }) {
    await book(sql, body);
    return process.pid;
  },
});
const server = createServer(nodeListener(handler)).listen(port, "127.0.0.1");

async function stop() {
  server.close();
  await handler.close();
  process.exit(0);
}
process.once("SIGTERM", () => void stop());
