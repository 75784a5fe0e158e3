/** One ephemeral znode of a holder or waiter. Its unique name identifies it after a lost response. */

import type { OperationContext } from "../../client/context/operation-context.ts";
import { evicted } from "../../client/coordination/errors.ts";
import type { ClaimRequest, Grant } from "../../client/drivers/driver.ts";
import type { Scheduled } from "../../environment.ts";
import { assert, GrpcStatus, QuorateError } from "../../errors.ts";
import { nodeClock } from "../../shared/node/clock.ts";
import type { Connection } from "./connection.ts";
import { newNodeName, parentMode, type Role, type ZooKeeperDialect } from "./layout.ts";
import { ANY_VERSION, CreateMode, type Stat, Status } from "./protocol.ts";
import type { Session } from "./session.ts";
import { createPath, listChildren, readNode, Watch, watchNode } from "./znodes.ts";

/**
 * The size limit of a label or value. The server drops the connection on a request above `jute.maxbuffer`, by default 1
 * MiB.
 */
const MAX_VALUE_BYTES = 1_000_000;
/**
 * The delay before a holder sets a watch to detect the deletion of its znode. A lock released sooner saves that
 * request.
 */
const EVICTION_WATCH_DELAY_MS = 20;

export interface ContenderSettings {
  readonly session: Session;
  readonly dialect: ZooKeeperDialect;
  readonly request: ClaimRequest;
  readonly parent: string;
  readonly role: Role;
  /** The size of a semaphore. */
  readonly limit?: number;
}

export class Contender {
  protected readonly settings: ContenderSettings;
  protected prefix: string;
  #node: { readonly path: string; readonly stat: Stat } | null = null;
  #mayExist = false;
  #removing = false;
  #isDeletionSent = false;
  #wasMissing = false;
  #watchTimer: Scheduled | null = null;

  constructor(settings: ContenderSettings) {
    this.settings = settings;
    this.prefix = newNodeName(settings.dialect, settings.role, settings.limit ?? 0);
  }

  protected get mayExist(): boolean {
    return this.#mayExist;
  }

  get created(): boolean {
    return this.#node !== null;
  }

  /** The znode's creation zxid. Unlike sequence numbers, these keep increasing when the parent is recreated. */
  protected get zxid(): bigint {
    assert(this.#node !== null, "a contender without a znode has no zxid");
    return this.#node.stat.czxid.readBigInt64BE();
  }

  is(child: string): boolean {
    return child.startsWith(this.prefix);
  }

  /**
   * Creates the znode if needed, and returns its name.
   * @param alongside sends a request in the same round trip as each attempt to create the znode
   */
  async create(connection: Connection, alongside?: () => Promise<unknown>): Promise<string> {
    const { dialect, parent, role, request, limit } = this.settings;
    if (this.#mayExist && this.#node === null) {
      await this.#find(connection);
      // The lost znode may have been listed, and deleted with its parent. If the next one got the same name and
      // sequence number, that listing would seem to describe the new queue.
      if (this.#node === null) this.prefix = newNodeName(dialect, role, limit ?? 0);
    }
    const mode = role === "permit" && dialect === "kazoo" ? CreateMode.ephemeral : CreateMode.ephemeralSequential;
    while (this.#node === null) {
      const create = connection.protocol.create(`${parent}/${this.prefix}`, mode, this.#encode(request.value));
      this.#mayExist = true;
      const created = connection.send(create, Status.noNode).then((node) => {
        this.#node = node;
      });
      await Promise.all([created, alongside?.()]);
      if (this.#node === null) await createPath(connection, parent, parentMode(dialect));
    }
    return this.#node.path.slice(parent.length + 1);
  }

  /**
   * Returns the grant, and schedules the eviction watch. The fencing token is the znode's creation zxid, because
   * sequence numbers restart when the parent is recreated.
   */
  grant(): Grant {
    assert(this.#node !== null, "a contender without a znode was granted");
    const { path } = this.#node;
    const { session, request } = this.settings;
    this.#watchTimer = nodeClock.after(EVICTION_WATCH_DELAY_MS, () => {
      session
        .retry((connection) => this.#watchForEviction(connection, path))
        .catch((error: QuorateError) => {
          if (!this.#removing && !session.ended) request.lost(error);
        });
    });
    return { fence: this.zxid, lease: session.lease };
  }

  /** Writes `value` to the znode. Returns false if the znode does not exist. */
  async setValue(connection: Connection, value: string): Promise<boolean> {
    if (this.#node === null) return false;
    const update = connection.protocol.setData(this.#node.path, this.#encode(value), ANY_VERSION);
    return (await connection.send(update, Status.noNode)) !== null;
  }

  async remove(ctx: OperationContext): Promise<void> {
    const { session } = this.settings;
    this.#removing = true;
    this.#watchTimer?.cancel();
    if (!this.#mayExist || session.ended) return;
    await this.delete(await ctx.race(session.connect()));
  }

  /** Returns an error if the first attempt to delete the znode has not found it. */
  async lossAtRelease(): Promise<QuorateError | null> {
    return this.#wasMissing ? evicted(this.settings.request.description) : null;
  }

  protected async delete(connection: Connection): Promise<void> {
    if (this.#node === null) await this.#find(connection);
    if (this.#node !== null) {
      const isFirst = !this.#isDeletionSent;
      this.#isDeletionSent = true;
      const deleted = await connection.send(connection.protocol.delete(this.#node.path), Status.noNode);
      this.#wasMissing = isFirst && deleted === null;
    }
    this.#node = null;
    this.#mayExist = false;
  }

  async #find(connection: Connection): Promise<void> {
    const { parent } = this.settings;
    const name = (await listChildren(connection, parent)).find((child) => this.is(child));
    if (name === undefined) return;
    const path = `${parent}/${name}`;
    const node = await readNode(connection, path);
    if (node !== null) this.#node = { path, stat: node.stat };
  }

  async #watchForEviction(connection: Connection, path: string): Promise<void> {
    while (!this.#removing) {
      using watch = new Watch();
      if (!(await watchNode(connection, path, watch))) throw evicted(this.settings.request.description);
      await watch.fired;
    }
  }

  #encode(value: string): Buffer {
    const data = Buffer.from(value);
    if (data.length <= MAX_VALUE_BYTES) return data;
    const message = `the label or value of ${this.settings.request.description} is ${data.length} bytes, limit is ${MAX_VALUE_BYTES}: store it elsewhere and publish a reference`;
    throw new QuorateError("REQUEST_TOO_LARGE", GrpcStatus.invalidArgument, message);
  }
}
