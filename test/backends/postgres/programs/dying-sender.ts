/** A worker of the type "order" that kills itself once it has stored a message from `tx.send`. */
import { connect } from "../../../../src/backends/postgres/index.ts";

const [url, schema] = process.argv.slice(2);
const q = await connect(url, { schema, connectTimeoutMs: 60_000, timeoutMs: 30_000 });
const txn = q.store.txn.bind(q.store);
q.store.txn = async (request, options) => {
  const result = await txn(request, options);
  const isDelivery = request.success.some((op) => op.type === "put" && op.request.value === '"sent"');
  if (isDelivery && result.succeeded) process.kill(process.pid, "SIGKILL");
  return result;
};
await q.tasks
  .type("order")
  .work(() => undefined)
  .pause();
