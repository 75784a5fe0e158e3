/** Reads a member's `/metrics` endpoint, which uses the Prometheus text format. */
import type { MemberProcess } from "./member-process.ts";

/** Returns the value of a metric without labels. Throws if the member does not export it. */
export async function metric(member: MemberProcess, name: string): Promise<number> {
  const response = await fetch(new URL("/metrics", member.settings.listenClientUrl));
  const line = (await response.text()).split("\n").find((text) => text.startsWith(`${name} `));
  if (line === undefined) throw new Error(`${member.name} has no metric ${name} (HTTP ${response.status})`);
  return Number(line.slice(name.length + 1));
}
