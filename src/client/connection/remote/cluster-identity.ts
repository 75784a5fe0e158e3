/**
 * Tracks which cluster a store uses, and whether that cluster still has the history that the store has seen.
 *
 * Three observations prove a replacement or a restore: another cluster ID, a linearizable revision below one seen before
 * the request was sent, and a revision bump. Each starts a new generation and notifies the listeners synchronously, before
 * any caller sees a response of the new cluster.
 */
import type { QuorateError } from "../../../errors.ts";
import { clusterChanged } from "../cluster-change.ts";

/**
 * A revision jump of at least this size between two responses is treated as a restore with a revision bump. A client
 * that really missed so many writes has been disconnected for hours, and loses nothing by starting a new generation.
 */
const BUMP_REVISIONS = 500_000_000;

export class ClusterIdentity {
  readonly #listeners = new Set<(reason: QuorateError) => void>();
  readonly #explanation: string | undefined;
  #id = 0n;
  #revision = 0;
  #generation = 0;
  /** A key that the user was last allowed to read, for reads that only need the cluster's revision. */
  readableKey = "\0";

  /** @param explanation the possible causes of a change, for a backend that has others than a cluster has */
  constructor(explanation?: string) {
    this.#explanation = explanation;
  }

  /** The cluster ID, or 0n if it is not known yet. */
  get id(): bigint {
    return this.#id;
  }

  /** The highest revision seen in this generation. */
  get revision(): number {
    return this.#revision;
  }

  get generation(): number {
    return this.#generation;
  }

  /** Calls `listener` whenever a new generation starts. Returns a function that removes the listener. */
  onChange(listener: (reason: QuorateError) => void): () => void {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }

  /**
   * Returns true if `clusterId` belongs to a different cluster. The ID 0n, which proxies send in headers that they
   * generate, matches any cluster.
   */
  isOther(clusterId: bigint): boolean {
    return clusterId !== this.#id && clusterId !== 0n && this.#id !== 0n;
  }

  /**
   * Records the header of a response, and starts a new generation if the header proves that the cluster has changed.
   * @param minRevision for a linearizable response, the value of `this.revision` when its request was sent
   */
  observe(clusterId: bigint, revision: number, minRevision = 0): void {
    if (clusterId === 0n) return;
    const evidence = evidenceOfChange(this, clusterId, revision, minRevision);
    this.#id = clusterId;
    if (evidence !== null || revision > this.#revision) this.#revision = revision;
    if (evidence !== null) this.invalidate(clusterChanged(evidence, this.#explanation));
  }

  /** Starts a new generation and notifies the listeners. */
  invalidate(reason: QuorateError): void {
    this.#generation++;
    for (const listener of Array.from(this.#listeners)) listener(reason);
  }
}

/**
 * Describes why a header cannot come from the `known` cluster, or returns null if it can. A revision of 0 means
 * unknown.
 */
export function evidenceOfChange(
  known: Pick<ClusterIdentity, "id" | "revision">,
  clusterId: bigint,
  revision: number,
  minRevision: number,
): string | null {
  if (known.id !== 0n && clusterId !== known.id)
    return `its ID changed from ${known.id.toString(16)} to ${clusterId.toString(16)}`;
  if (revision > 0 && revision < minRevision)
    return `it is at revision ${revision}, but the client has already seen revision ${minRevision}`;
  const isBump = known.revision > 0 && revision - known.revision >= BUMP_REVISIONS;
  return isBump ? `its revision jumped from ${known.revision} to ${revision}` : null;
}
