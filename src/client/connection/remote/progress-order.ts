import { status } from "../../../shared/wire/methods.ts";
import type { Channel } from "../channel.ts";

/**
 * Returns true if the member's stream-wide progress notifications are valid for every watch on the stream.
 *
 * etcd before 3.4.25 and 3.5.8 responds to a progress request immediately, ahead of events that are still waiting to be
 * sent (etcd issue 15220). A client that resumes from that revision loses those events. The only way to detect this is
 * the version in the member's status.
 */
export async function reportsProgressInOrder(channel: Channel, token: string, timeoutMs: number): Promise<boolean> {
  const metadata = token === "" ? {} : { authorization: token };
  const { version } = await channel.call(status, {}, { timeoutMs, metadata });
  return hasOrderedProgress(version);
}

/** @param version a version such as `3.5.21` or `3.6.0-rc.1` */
function hasOrderedProgress(version: string): boolean {
  const match = /^(\d+)\.(\d+)\.(\d+)/.exec(version);
  if (match === null) return false;
  const [major = 0, minor = 0, patch = 0] = match.slice(1).map(Number);
  if (major !== 3) return major > 3;
  if (minor === 4) return patch >= 25;
  if (minor === 5) return patch >= 8;
  return minor > 5;
}
