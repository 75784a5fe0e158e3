import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock } from "../../../environment.ts";
import { BranchOwners } from "./branch-owners.ts";
import { ownerLock } from "./owner-lock.ts";
import type { MariadbSession } from "./session.ts";
import type { Xid } from "./xid.ts";

const RELEASED = { is: "released" };
const ACTIVE = { is: "held", idle: [] };
const closing = (remainingMs: number) => ({ is: "closing", remainingMs });

function branch(thread: number, realm = "a"): Xid {
  return { transaction: `quorate-${realm.repeat(16)}-1-${thread}-1`, participant: "db", thread };
}

/** A server whose sessions the test sets. Each session's ID is the one in its branch's XID. */
function setUp(prepared: readonly Xid[], variables: Record<string, string> = {}) {
  const sessions = new Map<Xid, { hasLock: boolean; command: string; seconds?: number }>();
  const rows = async (sql: string) => {
    const listed = [...sessions].map(([xid, state]) => ({ ...state, id: String(xid.thread), lock: ownerLock(xid) }));
    const holders = listed.filter(({ hasLock }) => hasLock);
    if (sql.includes("<> 'Sleep'"))
      return holders.filter((one) => sql === one.lock.isActive && one.command !== "Sleep");
    if (sql.includes("processlist")) return listed;
    const columns = [...sql.matchAll(/(IS_USED_LOCK\(.*?\)) AS (\w+)/g)];
    const idOf = (holder?: string) => holders.find(({ lock }) => lock.holder === holder)?.id ?? null;
    return [Object.fromEntries(columns.map(([, holder, name]) => [name, idOf(holder)]))];
  };
  const session = { rows, variables: new Map(Object.entries(variables)) } as unknown as MariadbSession;
  let now = 0;
  const owners = new BranchOwners({ now: () => now } as Clock);
  const checkAt = (ms: number, xid: Xid) => {
    now = ms;
    return owners.check(session, xid, prepared);
  };
  return { sessions, owners, checkAt };
}

test("a branch is released one second after its owner has freed its lock and left the process list", async () => {
  const xid = branch(1);
  const { sessions, checkAt } = setUp([xid]);
  sessions.set(xid, { hasLock: true, command: "Sleep", seconds: 0 });
  assert.deepEqual(await checkAt(0, xid), { is: "held", idle: [xid] });
  for (const command of ["Killed", "Busy"]) {
    sessions.set(xid, { hasLock: false, command });
    assert.deepEqual([await checkAt(1_000, xid), await checkAt(5_000, xid)], [ACTIVE, ACTIVE]);
  }
  sessions.clear();
  assert.deepEqual(await checkAt(6_000, xid), closing(1_000));
  assert.deepEqual(await checkAt(6_999, xid), closing(1));
  assert.deepEqual(await checkAt(7_000, xid), RELEASED);
});

test("a live session with the ID in the XID does not hold the branch, but a refusal starts the wait again", async () => {
  const xid = branch(1);
  const { sessions, owners, checkAt } = setUp([xid]);
  sessions.set(xid, { hasLock: false, command: "Sleep", seconds: 100 });
  assert.deepEqual([await checkAt(0, xid), await checkAt(1_000, xid)], [closing(1_000), RELEASED]);
  owners.onRefused(xid);
  assert.deepEqual(await checkAt(1_020, xid), closing(1_000));
});

test("branches share the wait, except those whose owners were still there", async () => {
  const xids = Array.from({ length: 450 }, (_, at) => branch(at + 1));
  const { sessions, checkAt } = setUp(xids);
  sessions.set(xids[449], { hasLock: true, command: "Sleep", seconds: 0 });
  await checkAt(0, xids[0]);
  sessions.clear();
  for (const at of [0, 1, 200, 448]) assert.deepEqual(await checkAt(1_000, xids[at]), RELEASED);
  assert.deepEqual(await checkAt(1_000, xids[449]), closing(1_000));
});

test("only a stalled owner is killed together with others: those of its cluster that have been idle as long", async () => {
  const xids = [branch(1), branch(2), branch(3), branch(4), branch(5, "b")];
  const { sessions, checkAt } = setUp(xids);
  for (const [at, seconds] of [6, 5, 1, 9, 9].entries()) {
    sessions.set(xids[at], { hasLock: true, command: at === 3 ? "Query" : "Sleep", seconds });
  }
  assert.deepEqual(await checkAt(0, xids[0]), { is: "held", idle: [xids[0], xids[1]] });
  assert.deepEqual(await checkAt(0, xids[2]), { is: "held", idle: [xids[2]] });
});

test("if XA PREPARE detaches branches, only an active owner delays one, unless the server refuses it", async () => {
  const xid = branch(1);
  const { sessions, owners, checkAt } = setUp([xid], { xa_detach_on_prepare: "ON" });
  assert.deepEqual(await checkAt(0, xid), RELEASED);
  sessions.set(xid, { hasLock: true, command: "Query" });
  assert.deepEqual(await checkAt(0, xid), ACTIVE);
  sessions.set(xid, { hasLock: true, command: "Sleep", seconds: 0 });
  assert.deepEqual(await checkAt(0, xid), RELEASED);
  owners.onRefused(xid);
  assert.deepEqual(await checkAt(0, xid), { is: "held", idle: [xid] });
});
