/** The handler and step of `isolated.extended.test.ts`. It can die after its call, before its outcome is stored. */
import { defineAccounts } from "./accounts.ts";
import { connectTo } from "./connect.ts";

export default async function pay({ url, id, dies }, context) {
  await using q = await connectTo({ url });
  await defineAccounts(q).get("a", { callId: context }).debit(id);
  if (dies) process.kill(process.pid, "SIGKILL");
}
