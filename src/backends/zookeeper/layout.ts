/** The paths and znode names of Curator's and kazoo's recipes. `docs/internals/lock-backends.md` describes them. */
import { createHash, randomUUID } from "node:crypto";
import { CreateMode } from "./protocol.ts";

/** The native client whose znode layout is used. */
export type ZooKeeperDialect = "curator" | "kazoo";

/**
 * The purpose of an ephemeral znode. A semaphore's waiters have the role `queue`, and its holders have the role
 * `permit`.
 */
export type Role = "lock" | "read" | "write" | "candidate" | "queue" | "permit";

/**
 * The marker between a znode's ID and its sequence number, in each dialect. Several roles share a marker, so Quorate's
 * IDs also contain the role's code. That keeps a lock and an election of the same name independent.
 */
const ROLES: Record<Role, Record<ZooKeeperDialect | "code", string>> = {
  lock: { code: "1", curator: "-lock-", kazoo: "__lock__" },
  read: { code: "2", curator: "-__READ__", kazoo: "__rlock__" },
  write: { code: "3", curator: "-__WRIT__", kazoo: "__lock__" },
  candidate: { code: "4", curator: "-latch-", kazoo: "__lock__" },
  queue: { code: "5", curator: "-lock-", kazoo: "__lock__" },
  permit: { code: "6", curator: "-lease-", kazoo: "" },
};

/**
 * The hexadecimal ASCII codes of "quor". In an ID, it is followed by four hexadecimal digits for the size of a
 * semaphore, `f`, the role code and random digits.
 */
const ID_PREFIX = "71756f72";
/** Matches an ID that Quorate generated. It has an `f` where the native clients' random UUIDs always have a `4`. */
const OWN_ID = new RegExp(`^(?:_c_)?${ID_PREFIX}-?([0-9a-f]{4})-?f([0-9])`);
const SEQUENTIAL = /(-lock-|-latch-|-lease-|-__READ__|-__WRIT__|__lock__|__rlock__)(-?\d{10})$/;
const KAZOO_PERMIT = /^[0-9a-f]{32}$/;

export interface Entry {
  readonly name: string;
  readonly role: Role;
  /** The znode's sequence number. NaN for a kazoo permit, which has none. */
  readonly sequence: number;
  /** The semaphore size in the ID. Null for a native client's znode. */
  readonly limit: number | null;
}

/** Returns a unique znode name, without its sequence number. */
export function newNodeName(dialect: ZooKeeperDialect, role: Role, limit: number): string {
  const random = randomUUID();
  const id = `${ID_PREFIX}-${hex4(storedLimit(limit))}-f${ROLES[role].code}${random.slice(16)}`;
  return (dialect === "curator" ? `_c_${id}` : id.replaceAll("-", "")) + ROLES[role][dialect];
}

/** Caps the size of a semaphore to the 16 bits that an ID has for it. */
export function storedLimit(limit: number): number {
  return Math.min(limit, 0xffff);
}

/** Returns the children that have one of `roles` in either dialect, oldest first. */
export function entriesOf(children: readonly string[], roles: readonly Role[]): Entry[] {
  const entries: Entry[] = [];
  for (const name of children) {
    const sequential = SEQUENTIAL.exec(name);
    if (sequential === null && !KAZOO_PERMIT.test(name)) continue;
    const marker = sequential?.[1] ?? "";
    const [, limit, code] = OWN_ID.exec(name) ?? [];
    const matches = (role: Role): boolean =>
      code === undefined ? ROLES[role].curator === marker || ROLES[role].kazoo === marker : ROLES[role].code === code;
    const role = roles.find(matches);
    if (role === undefined) continue;
    entries.push({
      name,
      role,
      sequence: Number(sequential?.[2]),
      limit: limit === undefined ? null : Number.parseInt(limit, 16),
    });
  }
  return entries.sort((a, b) => a.sequence - b.sequence);
}

/** Returns the roles that share a queue with `role`. */
export function rolesInQueue(role: Role): Role[] {
  return role === "read" || role === "write" ? ["read", "write"] : [role];
}

/** Whether two znodes of one queue exclude each other. */
export function conflicts(a: Entry, b: Entry): boolean {
  return a.role !== "read" || b.role !== "read";
}

export function semaphorePaths(dialect: ZooKeeperDialect, path: string): { queue: string; permits: string } {
  return dialect === "curator"
    ? { queue: `${path}/locks`, permits: `${path}/leases` }
    : { queue: `${path}-__lock__`, permits: path };
}

/**
 * Returns the create mode of a recipe's parent znodes. kazoo needs persistent ones: the server deletes empty
 * containers, and kazoo creates a recipe's path only once and fails if it disappears.
 */
export function parentMode(dialect: ZooKeeperDialect): CreateMode {
  return dialect === "curator" ? CreateMode.container : CreateMode.persistent;
}

const MAX_NAME_LENGTH = 1_024;
/** The UTF-16 code units that ZooKeeper rejects in a path. */
const FORBIDDEN = /[^\x20-\x7e\xa0-\ud7ff\uf900-\uffef]/g;

export function isValidPath(path: string): boolean {
  return path.search(FORBIDDEN) === -1 && !/\/\.{0,2}(\/|$)/.test(path);
}

/**
 * Maps a name to a znode path. The escape character is `~`, because Curator waits for any child whose name sorts before
 * a sequence number.
 */
export function pathOf(chroot: string, name: string): string {
  if (name.length > MAX_NAME_LENGTH) return `${chroot}/~sha256-${createHash("sha256").update(name).digest("hex")}`;
  const segments = name.split("/").map((segment, index) => {
    const escaped = segment.replaceAll("~", escapeUnit).replace(FORBIDDEN, escapeUnit);
    const reserved =
      /^\.{0,2}$/.test(escaped) ||
      SEQUENTIAL.test(escaped) ||
      OWN_ID.test(escaped) ||
      (chroot === "" && index === 0 && escaped === "zookeeper");
    return reserved ? `${escaped}~` : escaped;
  });
  return `${chroot}/${segments.join("/")}`;
}

function escapeUnit(unit: string): string {
  return `~${hex4(unit.charCodeAt(0))}`;
}

function hex4(value: number): string {
  return value.toString(16).padStart(4, "0");
}
