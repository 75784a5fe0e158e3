/**
 * Keeps a link's hints in the local store, under `<kind>/<remote cluster ID>/<digest of the endpoint>`. The endpoint is
 * part of the key because independent stores can have one cluster ID. A link also works if it cannot store them.
 */
import { messageOf } from "../../../client/context/error-message.ts";
import { hasCode } from "../../../client/context/operation-context.ts";
import { logOf } from "../../../shared/arguments/warning.ts";
import { byteString, bytesOf, textOf } from "../../../shared/wire/byte-string.ts";
import type { ByteString } from "../../../shared/wire/kv.ts";
import { inContext } from "../errors.ts";
import { digestOf } from "../layout.ts";
import type { Site } from "../site.ts";
import type { LinkEnd } from "./link-end.ts";

/** Limits the search for a hint from another endpoint. */
const MAX_ENDPOINTS = 1_000;

export class HintStore {
  readonly #site: Site;
  readonly #prefix: string;
  readonly #key: string;
  readonly #options: { readonly signal: AbortSignal; readonly timeoutMs: number };
  #unsaved: ByteString | null = null;
  #saved: Promise<void> = Promise.resolve();

  /** @param signal ends with the link, so that the failure of a run does not cancel a write */
  constructor(kind: "position" | "verified", local: LinkEnd, remote: LinkEnd, signal: AbortSignal) {
    const { state } = remote.site.kv.store;
    this.#site = local.site;
    this.#prefix = `${kind}/${remote.atStart.clusterId.toString(16)}/`;
    this.#key = this.#prefix + digestOf("endpoint" in state ? state.endpoint : "");
    this.#options = { signal, timeoutMs: local.run.timeoutMs };
  }

  /** Returns this endpoint's hint, or else the cluster's latest, or else "". */
  async load(): Promise<ByteString> {
    const { hints } = this.#site;
    try {
      const stored = await Array.fromAsync(
        hints.range({ prefix: this.#prefix }, { ...this.#options, keysOnly: true, limit: MAX_ENDPOINTS }),
      );
      const best = stored.find(({ key }) => key === this.#key) ?? stored.sort((a, b) => b.revision - a.revision)[0];
      const entry = best && (await hints.get(best.keyBytes, this.#options));
      return entry ? byteString(entry.bytes()) : "";
    } catch (error) {
      if (hasCode(error, "PERMISSION_DENIED", "RESPONSE_TOO_LARGE")) return "";
      throw inContext("the local store", error);
    }
  }

  /** Never rejects. Of the values that wait for an earlier write, only the last is stored. */
  save(value: ByteString): Promise<void> {
    if (this.#unsaved === null) this.#saved = this.#saved.then(() => this.#write());
    this.#unsaved = value;
    return this.#saved;
  }

  async #write(): Promise<void> {
    const { hints } = this.#site;
    const value = bytesOf(this.#unsaved ?? "");
    this.#unsaved = null;
    try {
      await hints.put(this.#key, value, this.#options);
    } catch (error) {
      // The link's other requests report an outage.
      if (hasCode(error, "ABORTED", "CLOSED", "OUTCOME_UNKNOWN", "TIMEOUT", "UNAVAILABLE")) return;
      const prefix = JSON.stringify(textOf(hints.scope.prefix));
      logOf(hints.store.clock).warnOnce(
        `a link cannot store its progress, and will repeat work after a restart (${messageOf(error)}): let it read and write the prefix ${prefix} of the local store`,
        "QUORATE_REPLICA_LINK",
        prefix,
      );
    }
  }
}
