/** Sends 30 requests to processes/server.ts, and reports how many failed and which servers responded. */
export async function sendRequests(send: () => Promise<Response>): Promise<string> {
  const servers = new Set<string>();
  let failed = 0;
  for (let n = 0; n < 30; n++) {
    const response = await send().catch(() => null);
    if (response?.ok) servers.add(await response.text());
    else failed++;
  }
  return `30 requests, ${failed} failed, served by ${[...servers].sort((a, b) => a.localeCompare(b)).join(", ")}`;
}
