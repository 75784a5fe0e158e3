/**
 * The random ID that distinguishes clusters bootstrapped with the same URLs and token (docs/internals/transport.md).
 *
 * A member uses only a committed ID. It keeps a copy in a file, because after a restart it cannot tell which log entries
 * are committed until it has received a message from a leader, and that leader may belong to the wrong cluster.
 */
import type { Environment, Scheduled } from "../../environment.ts";
import type { PeerTransport } from "../peers/links.ts";
import { readBootstrapId, writeBootstrapId } from "../persistence/bootstrap-id-file.ts";
import type { Replica } from "../replica/interface.ts";
import { type BootstrapProposal, clusterCommand } from "../state-machine/command.ts";
import type { Keyspace } from "../state-machine/keyspace.ts";
import type { MemberAttributes } from "./publish.ts";
import { surveyPeers } from "./query-peers.ts";
import { execute, linearize } from "./service-context.ts";

const RETRY_MS = 2_000;

interface LocalMember {
  readonly replica: Replica;
  readonly transport: PeerTransport;
  readonly attributes: MemberAttributes;
}

export class BootstrapId {
  /** The ID that this member proposes when it publishes its name. */
  readonly proposal: BootstrapProposal;
  readonly #environment: Environment;
  readonly #directory: string;
  #id: bigint;
  #isSaved: boolean;
  #saving: Promise<void> | null = null;
  /**
   * The local member. Null before `start` and after `stop`. It stays null if the ID was already saved when `start` was
   * called.
   */
  #member: LocalMember | null = null;
  #retry: Scheduled | null = null;
  #unsubscribe: (() => void) | null = null;

  private constructor(environment: Environment, directory: string, saved: bigint, snapshot: Keyspace) {
    this.#environment = environment;
    this.#directory = directory;
    this.#id = saved || snapshot.members.bootstrapId;
    this.#isSaved = saved !== 0n;
    this.proposal = { id: this.#id || environment.random.uint64() || 1n, isLate: false };
  }

  static async load(environment: Environment, directory: string, snapshot: Keyspace): Promise<BootstrapId> {
    return new BootstrapId(environment, directory, await readBootstrapId(environment.disk, directory), snapshot);
  }

  /** The bootstrap ID, or 0n if it is not known yet. */
  get value(): bigint {
    return this.#id || (this.#member?.replica.keyspace.members.bootstrapId ?? 0n);
  }

  start(member: LocalMember): void {
    if (this.#isSaved) return;
    this.#member = member;
    this.#unsubscribe = member.replica.onStatusChange(() => this.#adopt(this.value));
    this.#retryUntilSaved(member);
  }

  /** Stops retrying and listening for status changes. Resolves when no write to the data directory is in flight. */
  async stop(): Promise<void> {
    this.#id = this.value;
    this.#member = null;
    this.#retry?.cancel();
    this.#unsubscribe?.();
    await this.#saving;
  }

  #adopt(id: bigint): void {
    if (id === 0n || this.#isSaved || this.#saving !== null || this.#member === null) return;
    this.#id = id;
    this.#saving = this.#save().finally(() => {
      this.#saving = null;
    });
    this.#member.transport.setBootstrapId(id);
  }

  async #save(): Promise<void> {
    const { disk, logger } = this.#environment;
    try {
      await writeBootstrapId(disk, this.#directory, this.#id);
      this.#isSaved = true;
    } catch (error) {
      logger.warn({ directory: this.#directory }, `cannot save the bootstrap ID, will retry: ${String(error)}`);
    }
  }

  #retryUntilSaved(member: LocalMember): void {
    if (this.#isSaved || this.#member === null) return;
    const { clock, logger } = this.#environment;
    this.#retry = clock.after(RETRY_MS, () => {
      this.#adopt(this.value);
      void this.#establishAfterUpgrade(member)
        .catch((error: unknown) => logger.debug({}, `no bootstrap ID yet, will retry: ${String(error)}`))
        .then(() => this.#retryUntilSaved(member));
    });
  }

  /**
   * Obtains an ID for a cluster that was upgraded from an older version, which either bootstrapped the cluster without
   * an ID or wrote a snapshot that omits it.
   */
  async #establishAfterUpgrade({ replica, attributes }: LocalMember): Promise<void> {
    if (this.value !== 0n || !replica.keyspace.members.get(replica.memberId)?.name) return;
    const { role, epoch } = replica.status().engine;
    await linearize(replica);
    const { applied } = replica.status().engine;
    const peers = (await surveyPeers(replica, this.#environment)).map(({ description }) => description?.responder);
    const known = this.value || (peers.find((peer) => peer?.bootstrapId)?.bootstrapId ?? 0n);
    if (known !== 0n) return this.#adopt(known);
    if (role !== "leader" || peers.some((peer) => peer === undefined || peer.appliedIndex < applied)) return;
    const bootstrap = { ...this.proposal, isLate: true };
    const command = clusterCommand({ type: "memberAttributes", id: replica.memberId, ...attributes, bootstrap });
    await execute(replica, command, { onlyInEpoch: epoch });
  }
}
