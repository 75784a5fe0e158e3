/**
 * Reads a server's role and settings. Hosted services and ACLs may deny `CONFIG` or `INFO`, and settings that cannot be
 * read are not checked.
 */
import { QuorateError } from "../../../../errors.ts";
import type { Reply } from "./connection.ts";
import type { Link } from "./link.ts";

/** The fields of `INFO`. */
export type ServerInfo = ReadonlyMap<string, string>;

export async function readInfo(link: Link): Promise<ServerInfo> {
  const text = await readIfAllowed(link, "INFO");
  if (typeof text === "string") {
    return new Map(Array.from(text.matchAll(/^(\w+):(.*)$/gm), ([, name = "", value = ""]) => [name, value]));
  }
  // An ACL cannot deny HELLO, and its reply includes the mode and the role.
  const hello = Object.values((await readIfAllowed(link, "HELLO")) ?? []);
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
export async function unsafeSettings(link: Link, info: ServerInfo): Promise<string[]> {
  const found: string[] = [];
  if (info.get("aof_enabled") === "0") {
    found.push("appendonly is no, so a restart loses writes (set appendonly yes and appendfsync always)");
  } else {
    // The reply is an array in RESP2 and a map in RESP3.
    const fsync = Object.values((await readIfAllowed(link, "CONFIG", "GET", "appendfsync")) ?? []).at(-1);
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

/** Sends a read command. Returns null if the command is denied or disabled. */
async function readIfAllowed(link: Link, ...command: string[]): Promise<Reply> {
  try {
    return await link.read(...command);
  } catch (error) {
    const denied = error instanceof QuorateError && ["PERMISSION_DENIED", "DATABASE_REFUSED"].includes(error.code);
    if (denied && link.isOpen) return null;
    throw error;
  }
}
