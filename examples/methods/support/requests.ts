import { checkEqual } from "./check.ts";

/** Sends 30 requests to processes/server.ts, and checks that none fails and that exactly the servers `ids` respond. */
export async function sendRequests(send: () => Promise<Response>, ids: readonly string[], label = ""): Promise<void> {
  const responders = new Set<string>();
  let failed = 0;
  for (let n = 0; n < 30; n++) {
    const response = await send().catch(() => null);
    if (response?.ok) responders.add(await response.text());
    else failed++;
  }
  const servers = [...responders].sort((a, b) => a.localeCompare(b));
  console.log(`${label}30 requests, ${failed} failed, served by ${servers.join(", ")}`);
  checkEqual("failed requests", failed, 0);
  checkEqual<readonly string[]>("the servers that responded", servers, ids);
}
