/**
 * Reads a server's role and settings. Hosted services, proxies and ACLs may deny `CONFIG` or `INFO`, and settings that cannot be
 * read are not checked.
 */
import { hasCode } from "../../../client/context/operation-context.ts";
import type { Reply } from "./connection.ts";
import { isNotReady, replyOf } from "./errors.ts";
import type { Link } from "./link.ts";
import { probeScripts } from "./probe.ts";

/** The fields of `INFO`. */
export type ServerInfo = ReadonlyMap<string, string>;

/**
 * Returns no fields for a proxy that closes the connection after `INFO`.
 * @param link returns an open link to the server
 */
export async function readInfo(link: () => Link, keyPrefix: string): Promise<ServerInfo> {
  const text = await readIfAllowed(link, keyPrefix, "INFO");
  if (text === undefined) return new Map();
  if (typeof text === "string") {
    return new Map(Array.from(text.matchAll(/^(\w+):(.*)$/gm), ([, name = "", value = ""]) => [name, value]));
  }
  // An ACL cannot deny HELLO, and its reply includes the mode and the role.
  const hello = Object.values((await readIfAllowed(link, keyPrefix, "HELLO")) ?? []);
  return new Map([
    ["redis_mode", ["cluster", "sentinel"].find((mode) => hello.includes(mode)) ?? "standalone"],
    ["role", hello.includes("replica") ? "slave" : "master"],
  ]);
}

/** Returns the server's mode: `standalone`, `cluster` or `sentinel`. Valkey uses a different name for the field. */
export function modeOf(info: ServerInfo): string | undefined {
  return info.get("redis_mode") ?? info.get("server_mode");
}

/** Returns the settings that could make the server lose a held lock, each with its remedy. */
export async function unsafeSettings(link: () => Link, keyPrefix: string): Promise<string[]> {
  const info = await readInfo(link, keyPrefix);
  if (info.size === 0) return [];
  const found: string[] = [];
  if (info.get("aof_enabled") === "0") {
    found.push("appendonly is no, so a restart loses writes (set appendonly yes and appendfsync always)");
  } else {
    // The reply is an array in RESP2 and a map in RESP3.
    const fsync = Object.values((await readIfAllowed(link, keyPrefix, "CONFIG", "GET", "appendfsync")) ?? []).at(-1);
    if (fsync === "everysec" || fsync === "no") {
      found.push(`appendfsync is ${fsync}, so a power failure loses recent writes (set appendfsync always)`);
    }
  }
  const policy = info.get("maxmemory_policy") ?? "noeviction";
  if (policy !== "noeviction" && info.get("maxmemory") !== "0") {
    found.push(`maxmemory-policy is ${policy}, so keys can be evicted (set maxmemory-policy noeviction)`);
  }
  return found;
}

/**
 * Sends a read command. Returns null if the command is denied or disabled, and undefined if the server responds to it
 * by closing the connection, as twemproxy does.
 */
async function readIfAllowed(link: () => Link, keyPrefix: string, ...command: string[]): Promise<Reply | undefined> {
  // One closed connection can be a coincidence. Two, with a working one in between, are not.
  for (let attempt = 1; ; attempt++) {
    const current = link();
    try {
      return await current.read(...command);
    } catch (error) {
      if (current.isOpen && !hasCode(error, "UNAVAILABLE", "AUTH_FAILED", "CONFIG")) return null;
      if (replyOf(error) !== null || isNotReady(error)) throw error;
      if (attempt === 2) return undefined;
      await probeScripts(link(), keyPrefix);
    }
  }
}
