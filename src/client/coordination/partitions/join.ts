/** Creates a member's key, in place of the one that its `own()` has left in a lost session, and after its predecessor's is gone. */
import { logOf } from "../../../shared/arguments/warning.ts";
import { byteStringOfText } from "../../../shared/wire/byte-string.ts";
import type { Compare, LeaseId } from "../../../shared/wire/kv.ts";
import { clusterGeneration } from "../../connection/cluster-change.ts";
import { OperationContext } from "../../context/operation-context.ts";
import { listAndWatch } from "../../kv/list-and-watch.ts";
import { deleteOp, isAbsent, prefixRange } from "../../kv/requests.ts";
import { clientClosed } from "../../session/errors.ts";
import type { Session } from "../../session/session.ts";
import { instancePrefix, type PartitionsLayout } from "./layout.ts";
import type { StartCondition } from "./start-condition.ts";

export interface JoinSettings {
  readonly name: string;
  readonly layout: PartitionsLayout;
  readonly instanceId: string | undefined;
  /** Outlasts a session: the members of one `own()` share it. */
  readonly start: StartCondition;
}

/** An earlier member's keys have expired, unless sessions were lost in quick succession. Then they cost one TTL. */
const MAX_FORMER_MEMBERS = 4;
/** A wait of an ordinary TTL is part of every restart after a crash, so only a longer one is reported. */
const LONG_WAIT_MS = 30_000;
const LEASE_READ_TIMEOUT_MS = 1_000;

/** Joins for one call of `own()`, once in each of its sessions. The previous member must have stopped its handlers. */
export class Joiner {
  readonly #settings: JoinSettings;
  /** The members whose key this call has created, or may have. The latest is last. */
  #members: string[] = [];
  #generation = 0;

  constructor(settings: JoinSettings) {
    this.#settings = settings;
  }

  hasJoinedAs(member: string): boolean {
    return this.#members.includes(member);
  }

  /** Creates the member's key and returns its revision. Returns null if the key already existed. */
  async join(member: string, session: Session, ctx: OperationContext): Promise<number | null> {
    const { layout, instanceId } = this.#settings;
    const generation = clusterGeneration(session.store);
    // In another cluster, the same lease and member ID may belong to another process.
    if (generation !== this.#generation) this.#members = [];
    this.#generation = generation;
    if (instanceId !== undefined && this.#members.length === 0) {
      const revision = await this.#succeed(instanceId, member, session, ctx);
      if (revision !== null) return revision;
    }
    return await this.#create(member, isAbsent(layout.members + member), session, ctx);
  }

  /** Joins once no member has the same `instanceId`. Returns null if one remains after a TTL. */
  async #succeed(instanceId: string, member: string, session: Session, ctx: OperationContext): Promise<number | null> {
    const { layout, name, start } = this.#settings;
    const { store, ttlMs } = session;
    const range = prefixRange(layout.members + instancePrefix(instanceId));
    // The predecessor may be the last owner, whose keys are gone when this process joins. `minMembers` must see them first.
    const watched = start.isMet ? range : prefixRange(layout.prefix);
    const subject = `the instanceId ${JSON.stringify(instanceId)} in partitions ${JSON.stringify(name)}`;
    using waiting = new OperationContext(store.clock, { timeoutMs: ttlMs }, ctx);
    const notice = `partitions.own: waiting up to ${ttlMs} ms for the previous process with ${subject} to leave: a lower ttlMs shortens this wait`;
    const warnOfWait = (): void => logOf(store.clock).warn(notice, "QUORATE_PARTITIONS_WAITING");
    if (ttlMs > LONG_WAIT_MS) void waiting.sleep(LONG_WAIT_MS, { background: true }).then(warnOfWait, () => undefined);
    let lease: LeaseId | undefined;
    try {
      for await (const { kvs, events } of listAndWatch(store, watched, { signal: waiting.signal })) {
        if (events.some(({ type, kv }) => type === "put" && kv.key.startsWith(layout.owners))) start.noteOwner();
        lease = [...kvs.values()].findLast(({ key }) => key.startsWith(range.key))?.lease;
        if (lease !== undefined) continue;
        // Of several successors, the condition admits one.
        const revision = await this.#create(member, isAbsent(range.key, range.rangeEnd), session, ctx);
        if (revision !== null) return revision;
      }
      if (!waiting.isDone) throw clientClosed();
    } finally {
      waiting.cancel(clientClosed());
    }
    const isShared = lease !== undefined && (await isRenewed(lease, session, ctx));
    ctx.throwIfDone();
    if (isShared) {
      logOf(store.clock).warn(
        `partitions.own: two live processes seem to share ${subject}, because the other has not left within ${ttlMs} ms. ` +
          "This one joins too: give each process its own instanceId",
        "QUORATE_DUPLICATE_INSTANCE",
      );
    }
    return null;
  }

  /** A request that was sent is awaited even after a stop, so that the member can delete the key before its process exits. */
  async #create(member: string, condition: Compare, session: Session, ctx: OperationContext): Promise<number | null> {
    const { layout, instanceId = "" } = this.#settings;
    const former = this.#members;
    this.#members = [...former.slice(-MAX_FORMER_MEMBERS), member];
    // In one transaction, so that the others count this process neither twice nor not at all.
    const request = { compare: [condition], success: former.map((id) => deleteOp(layout.members + id)), failure: [] };
    const marker = { key: layout.members + member, value: byteStringOfText(instanceId) };
    const settled = await session.writes.transact(request, marker, ctx);
    if (settled.applied) return settled.revision;
    this.#members = former;
    return null;
  }
}

/** Whether a lease was renewed in the last TTL. A dead process's key can last longer, because a store deletes it with a delay. */
async function isRenewed(lease: LeaseId, { store, ttlMs }: Session, ctx: OperationContext): Promise<boolean> {
  using read = new OperationContext(store.clock, { timeoutMs: LEASE_READ_TIMEOUT_MS }, ctx);
  const state = await read.race(store.leaseState(lease, false, read.callOptions())).catch(() => null);
  if (state === null) return true;
  // The remaining time is rounded down, so the time since the last renewal can seem up to a second longer.
  return state.ttlSeconds >= 0 && state.grantedTtlSeconds - state.ttlSeconds < Math.max(2, ttlMs / 1_000);
}
