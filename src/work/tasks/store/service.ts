/** The interface of a worker's background services, which `../worker/services.ts` lists. */
import type { KeyValue } from "../../../shared/wire/kv.ts";
import type { SeenAtRegistration } from "../../queue/fleet/fleet-view.ts";
import type { Signal } from "../format/task/keys.ts";

/** The parts of a type's control keys that can be read separately; see `../worker/services/control-watch.ts`. */
export type Section = "limits" | "dependencies" | "overrides" | "notices";

export interface Service {
  /** The section that `reset`, `onScanned` and `suspend` refer to. */
  readonly section?: Section;
  /** Called when a control key of any section is listed, written or deleted. */
  onEvent?(signal: Signal, kv: KeyValue, exists: boolean): void;
  /** Forgets the section's keys, before they are listed again. */
  reset?(): void;
  /** Called when they have been listed. */
  onScanned?(): void;
  /** Called when the worker stops watching them. */
  suspend?(): void;
  /** Called when this worker has registered, or another has joined or left. */
  onFleetChange?(seen?: SeenAtRegistration): void;
  close?(): Promise<void> | void;
}

/** Whether a key belongs to the section `limits`. */
export function isLimit(signal: Signal | null): boolean {
  return signal?.type === "key" || signal?.type === "ticket" || signal?.type === "delay";
}
