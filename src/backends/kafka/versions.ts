/**
 * Chooses the protocol version of each request from the ranges that a broker reports in ApiVersions.
 *
 * Callers name their preferred version, such as `peer.metadataV10.api`. The peer library gives all versions of an API
 * the same arguments and response shape, so another version can be sent in its place.
 */
import type { API } from "@platformatic/kafka";
import { failedPrecondition } from "./errors.ts";
import type { Peer } from "./peer.ts";

export interface VersionRange {
  readonly apiKey: number;
  readonly minVersion: number;
  readonly maxVersion: number;
}

/** The versions that can replace the preferred one. Kafka 0.11 has the lowest of each. Other APIs are not negotiated. */
const USABLE: Readonly<Record<string, readonly [min: number, max: number]>> = {
  CreateTopics: [0, 7],
  DeleteTopics: [0, 5],
  DescribeConfigs: [0, 4],
  // Record batches need Produce 3 and Fetch 4. Of the versions with the compact encoding, `requests.ts` implements
  // only Fetch 13, which needs a topic ID.
  Fetch: [4, 11],
  Produce: [3, 8],
  FindCoordinator: [0, 6],
  Heartbeat: [0, 4],
  InitProducerId: [0, 5],
  // Version 0 has no rebalance timeout.
  JoinGroup: [1, 9],
  LeaveGroup: [0, 5],
  // Earlier versions have no isolation level.
  ListOffsets: [2, 9],
  // With earlier versions, the broker may create the topics that a request names.
  Metadata: [4, 12],
  OffsetCommit: [2, 9],
  // Version 8 has another response shape.
  OffsetFetch: [2, 7],
  // Version 5 requires the protocol's name.
  SyncGroup: [0, 4],
};

/** The protocol versions of one connection. */
export class Versions {
  readonly #peer: Peer;
  readonly #address: string;
  readonly #ranges: ReadonlyMap<number, VersionRange>;

  constructor(peer: Peer, address: string, ranges: readonly VersionRange[]) {
    this.#peer = peer;
    this.#address = address;
    this.#ranges = new Map(ranges.map((range) => [range.apiKey, range]));
  }

  offers({ key, version }: { readonly key: number; readonly version: number }): boolean {
    const offered = this.#ranges.get(key);
    return offered !== undefined && offered.minVersion <= version && version <= offered.maxVersion;
  }

  /**
   * Returns `preferred`, or the nearest version of that API which both sides support.
   * @throws QuorateError `FAILED_PRECONDITION` if there is none
   */
  choose<Args extends unknown[], Response>(preferred: API<Args, Response>): API<Args, Response> {
    const { key, version } = preferred;
    const offered = this.#ranges.get(key);
    const nearest = Math.min(Math.max(version, offered?.minVersion ?? 0), offered?.maxVersion ?? -1);
    if (nearest === version) return preferred;
    const name = this.#peer.protocolAPIsById[key] ?? `API ${key}`;
    const [min, max] = USABLE[name] ?? [version, version];
    if (nearest >= min && nearest <= max) {
      const exported = `${name.charAt(0).toLowerCase()}${name.slice(1)}V${nearest}`;
      return (Reflect.get(this.#peer, exported) as { api: API<Args, Response> }).api;
    }
    const server = `Kafka at ${this.#address}`;
    if (offered === undefined) {
      throw failedPrecondition(`${server} does not support ${name} requests: this operation needs a broker that does`);
    }
    const ranges = `it supports ${name} versions ${offered.minVersion} to ${offered.maxVersion}, and this client needs one of ${min} to ${max}`;
    throw failedPrecondition(
      nearest < min
        ? `${server} is too old: ${ranges}; upgrade the broker to Kafka 0.11 or later`
        : `${server} is too new: ${ranges}; upgrade Quorate`,
    );
  }
}
