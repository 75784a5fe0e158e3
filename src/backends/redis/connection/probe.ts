import { type Script, script } from "./connection.ts";
import { replyOf } from "./errors.ts";
import type { Link } from "./link.ts";

/** Matches the replies that concern only the probe's key: another node serves it, or the ACL does not include it. */
const ABOUT_THE_KEY = /^(?:MOVED|ASK|CLUSTERDOWN) |^NOPERM .* to access .*key/;

/** Redis refuses this script whenever it refuses writes. It stores nothing, because its key never exists. */
export const PROBE_WRITE: Script = script("redis.call('SET', KEYS[1], '', 'XX') return 1");

/** Returns an unused key with the hash tag of `key`, so that the same node serves it. */
export function probeKeyNear(key: string, keyPrefix: string): string {
  return `${keyPrefix}quorate:probe:{${/^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key}}`;
}

/** Checks that the server runs scripts. The script names a key, which proxies and some hosted services require. */
export async function probeScripts(link: Link, keyPrefix: string): Promise<void> {
  try {
    await link.read("EVAL", "return 1", "1", `${keyPrefix}quorate:probe`);
  } catch (error) {
    if (!ABOUT_THE_KEY.test(replyOf(error) ?? "")) throw error;
  }
}
