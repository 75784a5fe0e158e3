/** A worker's view of the groups whose members must not start. */
import type { KeyValue } from "../../../../shared/wire/kv.ts";
import { memberOf } from "../../format/task/group-format.ts";
import type { Signal } from "../../format/task/keys.ts";
import type { Section, Service } from "../../store/service.ts";

export class StoppedGroups implements Service {
  readonly section: Section = "notices";
  readonly #ids = new Set<string>();
  /** Null while the view is complete. */
  #listing: PromiseWithResolvers<void> | null = Promise.withResolvers();
  /** Called when a handler starts although its group is stopped, as that of a member with cleanup steps does. */
  onStartedIn: ((group: string) => void) | undefined;

  onStart(taskId: string): void {
    if (this.hasMember(taskId)) this.onStartedIn?.(memberOf(taskId)?.group ?? "");
  }

  hasMember(taskId: string): boolean {
    return this.#ids.size > 0 && this.#ids.has(memberOf(taskId)?.group ?? "");
  }

  /** Returns a promise only for a member, and only while the stops are being listed. */
  untilKnown(taskId: string): Promise<void> | undefined {
    return this.#listing === null || memberOf(taskId) === undefined ? undefined : this.#listing.promise;
  }

  onEvent(signal: Signal, _: KeyValue, exists: boolean): void {
    if (signal.type === "groupStop") this.#ids[exists ? "add" : "delete"](signal.group);
  }

  reset(): void {
    this.#ids.clear();
    this.#listing ??= Promise.withResolvers();
  }

  onScanned(): void {
    this.#listing?.resolve();
    this.#listing = null;
  }

  close(): void {
    this.onScanned();
  }
}
