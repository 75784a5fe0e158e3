/**
 * Compares a worker's settings with those of the other workers of its type (`settings-keeper.ts`).
 *
 * A worker's ID ends with the hash of its settings. The whole registry is read when this worker registers, unless the
 * record and all IDs show its own settings. While they do, only the registration of a worker that joins with another ID is read.
 */

import type { OperationContext } from "../../../../client/context/operation-context.ts";
import { getPrefixOp, readKeys } from "../../../../client/kv/multi-read.ts";
import type { Scheduled } from "../../../../environment.ts";
import type { ByteString } from "../../../../shared/wire/kv.ts";
import type { FleetView, Registry, SeenAtRegistration } from "../../../queue/fleet/fleet-view.ts";
import { settingsSuffix } from "../../../queue/fleet/registry-entry.ts";
import { CheckLoop } from "../../store/check-loop.ts";
import type { Service } from "../../store/service.ts";
import type { TaskWorkerParts } from "../shared/worker-parts.ts";
import { SETTLED_MS, SettingsKeeper } from "./settings-keeper.ts";

/** If more workers have joined, the whole registry is read. */
const MAX_JOINED = 8;

export class PeerCheck implements Service {
  readonly #parts: TaskWorkerParts;
  readonly #fleet: FleetView;
  readonly #keeper: SettingsKeeper;
  readonly #loop: CheckLoop;
  readonly #suffix: ByteString;
  /** This worker's ID when it last found nothing to do in the whole registry. */
  #checkedAs: ByteString | undefined;
  /** The IDs of the workers that have been compared. */
  #checked = new Set<ByteString>();
  #hasRegistered = false;
  #timer: Scheduled | undefined;

  constructor(parts: TaskWorkerParts, fleet: FleetView) {
    this.#parts = parts;
    this.#fleet = fleet;
    this.#keeper = new SettingsKeeper(parts.typeContext, parts.settings, parts.encodedSettings);
    this.#suffix = settingsSuffix(parts.encodedSettings);
    const action = "check the settings of the other workers";
    this.#loop = new CheckLoop(parts.typeContext, action, (_, ctx) => this.#check(ctx), { isBackground: true });
  }

  onFleetChange(seen?: SeenAtRegistration): void {
    if (seen?.registry !== undefined && !this.#hasRegistered) this.#skipIfUniform(seen.registry);
    this.#hasRegistered = true;
    if (this.#needsRegistry || this.#joined().length > 0) this.#loop.notify("");
  }

  close(): void {
    this.#loop.close();
    this.#timer?.cancel();
  }

  #skipIfUniform({ record, keys, revision }: Registry): void {
    const { typeContext, settings, encodedSettings } = this.#parts;
    if (record?.value !== encodedSettings || !keys.every((key) => key.endsWith(this.#suffix))) return;
    typeContext.settings.observeRecord(record, revision);
    typeContext.resultLeases.followWorkers([settings]);
    this.#checkedAs = this.#fleet.consumerId;
  }

  get #needsRegistry(): boolean {
    return this.#checkedAs !== this.#fleet.consumerId || this.#keeper.hasDifferences;
  }

  #joined(): ByteString[] {
    return this.#fleet.members.map(({ id }) => id).filter((id) => !this.#checked.has(id) && !id.endsWith(this.#suffix));
  }

  async #check(ctx: OperationContext): Promise<boolean> {
    if (!this.#needsRegistry && (await this.#checkJoined(ctx))) return false;
    const { consumerId } = this.#fleet;
    this.#checkedAs = undefined;
    const isAgain = await this.#checkRegistry(ctx);
    if (!isAgain) this.#checkedAs = consumerId;
    return isAgain;
  }

  /** Returns true if the workers that have joined have this worker's settings. */
  async #checkJoined(ctx: OperationContext): Promise<boolean> {
    const { store, layout } = this.#parts.typeContext;
    const { members } = this.#fleet;
    const keys = this.#joined().map((id) => layout.registration(id));
    if (keys.length === 0) return true;
    if (keys.length > MAX_JOINED) return false;
    const found = await readKeys(store, keys, ctx);
    this.#checked = new Set(members.map(({ id }) => id));
    return keys.every((key) => this.#keeper.agreesWith(found.get(key)));
  }

  async #checkRegistry(ctx: OperationContext): Promise<boolean> {
    const { store, layout, settings } = this.#parts.typeContext;
    const keeper = this.#keeper;
    const reads = {
      consumers: getPrefixOp(layout.consumers, { keysOnly: true }),
      registrations: getPrefixOp(layout.registrations),
    };
    const registry = await settings.readWithRecord(reads, ctx);
    this.#checked = new Set(registry.consumers.kvs.map(({ key }) => key.slice(layout.consumers.length)));
    const isAgain = await keeper.check(registry.registrations.kvs, ctx);
    this.#timer?.cancel();
    // This also notices when a paused worker stops, which has no key among the consumers. A timer can fire slightly early.
    if (keeper.hasDifferences) this.#timer = store.clock.after(SETTLED_MS + 1_000, () => this.#loop.notify(""));
    if (keeper.isSettled) this.#timer?.deferrable?.();
    return isAgain;
  }
}
